package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const module = "github.com/meshswarm/meshswarm/"

// stepwise is the package whose subtests each get a line of progress, because it makes up a whole stage.
const stepwise = "integration/core"

// warningMark begins a line of output that the summary repeats.
const warningMark = "lab warning: "

// The outcomes of a test, as `go test -json` calls them.
const (
	pass = "pass"
	fail = "fail"
	skip = "skip"
)

// stage is the recorded result of a row, of a preparation, or of a stage of scripts/test/run.sh.
type stage struct {
	Name  string
	Began time.Time
	Took  time.Duration
	// Ended is false if the stage was interrupted. Code is the command's exit code otherwise.
	Ended   bool
	Code    int
	Results []result
	// Warnings are the "lab warning:" lines of integration tests, whether or not the tests passed.
	Warnings []string
	// CPU is the processor time of each package's tests in seconds, without what Docker used for them.
	CPU map[string]float64
	// Commit is what the stage has tested (scripts/test/stages.sh). It is empty without git.
	Commit string

	// A report of rows adds these. isMissing is set if the row has no result, and isEarlier if its result is from an
	// earlier run. failedBefore are the failures of earlier attempts on the same commit.
	isMissing, isEarlier bool
	failedBefore         []string
}

func (s stage) passed() bool {
	return s.Ended && s.Code == 0 && !slices.ContainsFunc(s.Results, result.failed)
}

// hasFailed is not the opposite of passed: a stage that was interrupted before any failure has done neither.
func (s stage) hasFailed() bool {
	return (s.Ended && s.Code != 0) || slices.ContainsFunc(s.Results, result.failed)
}

// result is the outcome of a test, or of a package that has failed outside its tests. Test is empty for a package.
type result struct {
	Package, Test, Outcome string
	Took                   time.Duration
	// Reason says why a test was skipped. For a failed test, it is an outline of the output.
	Reason string
}

func (r result) name() string { return strings.TrimSpace(r.Package + " " + r.Test) }

func (r result) failed() bool { return r.Outcome == fail }

// event is a line of `go test -json` (go doc cmd/test2json).
type event struct {
	Action, Package, Test, Output string
	Time                          time.Time
	// ImportPath is the package that compiler output is about. FailedBuild is the package whose build error has made
	// Package fail.
	ImportPath, FailedBuild string
}

// recorder turns the output of a stage into its results.
type recorder struct {
	mu sync.Mutex
	stage
	progress, log io.Writer
	// running holds the output of the tests and packages that have begun and not ended, by package and test name.
	running map[[2]string][]string
	// began holds when each began to run. The duration that go test reports excludes parallel subtests.
	began map[[2]string]time.Time
	// compiled has the compiler's output for each package.
	compiled map[string][]string
	// text is the output that belongs to no test and no package.
	text []string
}

// record reads the output of a stage, and writes its log and its results into dir. It returns at the stage's last line,
// because a server that the stage has started may keep the pipe open.
func record(dir, name string, output io.Reader, progress io.Writer) error {
	log, err := os.Create(logOf(dir, name))
	if err != nil {
		return err
	}
	defer log.Close()
	r := &recorder{Name: name, Began: time.Now(), CPU: map[string]float64{}, progress: progress,
		log: log, running: map[[2]string][]string{}, began: map[[2]string]time.Time{},
		compiled: map[string][]string{}}
	if err := r.save(dir); err != nil { // if this process is killed, the report still has the stage
		return err
	}
	fmt.Fprintf(progress, "== %s\n", name)
	stop := r.showWaiting()
	for lines := bufio.NewReader(output); !r.Ended && err == nil; {
		var line string
		line, err = lines.ReadString('\n')
		r.read(line)
	}
	stop()
	if errors.Is(err, io.EOF) {
		err = nil
	}
	r.Took = time.Since(r.Began)
	if r.Code != 0 {
		r.failRunning(func(string) bool { return true })    // their stage was ended at its limit
		if !slices.ContainsFunc(r.Results, result.failed) { // otherwise it would bury their output
			fmt.Fprint(progress, excerpt(r.text))
		}
		fmt.Fprintf(progress, "FAIL  stage %s\n", name)
	}
	return errors.Join(err, r.save(dir))
}

// untilInterrupt reads the output of a stage up to Ctrl-C, and discards the rest, so that interrupted tests do not
// count as failed.
type untilInterrupt struct {
	output        io.Reader
	isInterrupted func() bool
}

func (u untilInterrupt) Read(p []byte) (int, error) {
	n, err := u.output.Read(p)
	if !u.isInterrupted() {
		return n, err
	}
	_, err = io.Copy(io.Discard, u.output)
	return 0, cmp.Or(err, io.EOF)
}

// showWaiting says every half minute what the stage is waiting for, until stop is called.
func (r *recorder) showWaiting() (stop func()) {
	stopped := make(chan struct{})
	go func() {
		for tick := time.Tick(30 * time.Second); ; {
			select {
			case <-stopped:
				return
			case <-tick:
				r.mu.Lock()
				var packages []string
				for key := range r.running {
					if key[1] != "" {
						packages = append(packages, key[0])
					}
				}
				running := ""
				slices.Sort(packages)
				if len(packages) > 0 {
					running = "; running: " + strings.Join(slices.Compact(packages), ", ")
				}
				fmt.Fprintf(r.progress, "...   %s, %v so far%s\n", r.Name, time.Since(r.Began).Round(time.Second),
					running)
				r.mu.Unlock()
			}
		}
	}()
	return func() { stopped <- struct{}{} }
}

func logOf(dir, stage string) string { return filepath.Join(dir, stage+".log") }

func resultOf(dir, stage string) string { return filepath.Join(dir, stage+".json") }

func resultFiles(dir string) []string {
	files, _ := filepath.Glob(resultOf(dir, "*")) // the pattern is valid
	return files
}

func (s stage) save(dir string) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return os.WriteFile(resultOf(dir, s.Name), text, 0o644)
}

// read processes one line of the stage's output: an event of `go test -json`, plain text, or the exit code.
func (r *recorder) read(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n, _ := fmt.Sscanf(line, "stage-exit %d %s", &r.Code, &r.Commit); n > 0 {
		r.Ended = true
		return
	}
	var e event
	if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
		e = event{Output: line}
	}
	fmt.Fprint(r.log, e.Output)
	key := [2]string{strings.TrimPrefix(e.Package, module), e.Test}
	var seconds float64
	if _, err := fmt.Sscanf(e.Output, cpuLine, &seconds); err == nil {
		r.CPU[key[0]] += seconds
	}
	if text, ok := strings.CutPrefix(strings.TrimSpace(e.Output), warningMark); ok {
		source := cmp.Or(result{Package: key[0], Test: key[1]}.name(), r.Name)
		r.Warnings = append(r.Warnings, source+": "+text)
	}
	if e.FailedBuild != "" {
		r.running[key] = append(r.running[key], r.compiled[e.FailedBuild]...)
		delete(r.compiled, e.FailedBuild) // all packages that import it fail, too
	}
	switch {
	case e.ImportPath != "":
		r.compiled[e.ImportPath] = append(r.compiled[e.ImportPath], e.Output)
	case e.Package == "":
		r.text = append(r.text, e.Output)
	case e.Action == pass || e.Action == fail || e.Action == skip:
		r.end(result{Package: key[0], Test: e.Test, Outcome: e.Action, Took: e.Time.Sub(r.began[key])})
	case e.Action == "start" || e.Action == "run" || e.Action == "cont":
		r.began[key] = e.Time
		r.running[key] = append(r.running[key], "")
	case !strings.HasPrefix(e.Output, "=== "): // go test's own marks
		r.running[key] = append(r.running[key], e.Output)
	}
}

func (r *recorder) end(x result) {
	key := [2]string{x.Package, x.Test}
	output := r.running[key]
	delete(r.running, key)
	switch {
	case x.Test == "":
		r.endPackage(x, output)
		return
	case x.Outcome == fail:
		fmt.Fprintf(r.progress, "FAIL  %s\n%s", x.name(), excerpt(output))
		x.Reason = outline(output)
	case x.Outcome == skip:
		x.Reason = reason(output)
	case x.Package == stepwise && strings.Contains(x.Test, "/"):
		fmt.Fprintf(r.progress, "ok    %s %.1fs\n", x.Test, x.Took.Seconds())
	}
	r.Results = append(r.Results, x)
}

// endPackage records the result of a package, and fails those of its tests that a panic or the time limit has cut off.
func (r *recorder) endPackage(p result, output []string) {
	if p.Outcome == fail {
		r.failRunning(func(pkg string) bool { return pkg == p.Package })
	}
	if p.Outcome == pass && !slices.ContainsFunc(r.Results, func(x result) bool { return x.Package == p.Package }) {
		p.Outcome, output = fail, append(output, "the stage's filter matches no test of "+p.Package+"\n")
	}
	switch p.Outcome {
	case pass:
		fmt.Fprintf(r.progress, "ok    %s %.1fs\n", p.Package, p.Took.Seconds())
	case fail:
		fmt.Fprint(r.progress, excerpt(output))
		if !slices.ContainsFunc(r.Results, func(x result) bool { return x.Package == p.Package && x.Outcome == fail }) {
			r.Results = append(r.Results, p) // it does not compile, leaks goroutines, or ran nothing
		}
	}
}

// failRunning fails the tests that have begun and not ended, in the chosen packages.
func (r *recorder) failRunning(isChosen func(pkg string) bool) {
	byName := func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }
	for _, key := range slices.SortedFunc(maps.Keys(r.running), byName) {
		if isChosen(key[0]) && key[1] != "" {
			r.end(result{Package: key[0], Test: key[1], Outcome: fail})
		}
	}
}

// reason returns the last message of a skipped test, without its place in the source.
func reason(output []string) string {
	for _, line := range slices.Backward(output) {
		if _, after, found := strings.Cut(line, ".go:"); found {
			_, message, _ := strings.Cut(after, ": ")
			return strings.TrimSpace(message)
		}
	}
	return "no reason is given"
}

// messageStart matches the line with which package testing begins a message.
var messageStart = regexp.MustCompile(`^\s+\w+\.go:\d+: `)

// nodeLog matches the start of a message with the log of a node.
var nodeLog = regexp.MustCompile(`: (log of node\d+|the node's log):`)

// messages splits the output of a test into its messages, without empty lines.
func messages(output []string) (all [][]string) {
	for line := range strings.Lines(strings.Join(output, "")) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		if len(all) == 0 || messageStart.MatchString(line) {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], strings.TrimRight(line, "\n"))
	}
	return all
}

// outline returns the first and last lines of each message of a test: a command's output ends with its error. The logs
// of a lab's nodes are left out, because they would bury the error.
func outline(output []string) (text string) {
	const head, tail, first, last = 2, 5, 8, 32
	var lines []string
	for _, message := range messages(output) {
		if nodeLog.MatchString(message[0]) {
			continue
		}
		if len(message) > head+tail {
			message = slices.Concat(message[:head], []string{"        …"}, message[len(message)-tail:])
		}
		lines = append(lines, message...)
	}
	if len(lines) > first+last {
		lines = slices.Concat(lines[:first], []string{"    …"}, lines[len(lines)-last:])
	}
	for _, line := range lines {
		text += fmt.Sprintf("\n  %.300s", line)
	}
	return text
}

// excerpt returns the beginning and the end of a long output: the first error, and what was going on.
func excerpt(lines []string) string {
	const first, last = 60, 140
	if len(lines) > first+last {
		left := fmt.Sprintf("[%d more lines are in the stage's log]\n", len(lines)-first-last)
		lines = slices.Concat(lines[:first], []string{left}, lines[len(lines)-last:])
	}
	return strings.Join(lines, "")
}
