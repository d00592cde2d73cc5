package upgrade

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// release05 is the commit of the first release that searches logs. It knows neither context nor heartbeats.
const release05 = "d966a9bb"

// counter is a stack whose task on each node numbers its lines, with color codes between the word and the number.
const counter = `services:
  counter:
    image: ` + images.Tools + `
    command: [sh, -c, 'i=0; while :; do i=$$((i+1)); printf "\033[32mline\033[0m $$i.\n"; busybox usleep 50000; done']
    network_mode: none
    stop_signal: SIGKILL
    deploy: {mode: global, update_config: {monitor: 10ms}}
`

// TestLogsBeside05 checks what docs/reference/logs.md says about a worker and a manager of 0.5.
func TestLogsBeside05(t *testing.T) {
	skiptest.NotInCI(t)
	u := &upgrade{released: releases.Program(t, release05)}
	u.Lab = lab.NewOf(t, u.released, lab.EngineHost(t), 2, 1)
	u.TolerateRestarts(t)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(counter), 0o600); err != nil {
		t.Fatal(err)
	}
	u.On(t, 1, "deploy", "--wait", "--resolve-image", "never", "--compose-file", file, "shop")
	// These two run through all that follows: one command for good, and one run after another with a cursor file.
	followed, resumed := u.followLogs(t, "shop"), u.resumeLogs(t)
	awaitMore := func(when string) {
		t.Helper()
		awaitMoreLines(t, "of --follow "+when, followed)
		awaitMoreLines(t, "of --cursor-file "+when, resumed)
	}
	awaitMore("with 0.5")

	u.replace(t, 1, u.Binary)
	awaitMore("after the manager's upgrade")
	t.Run("worker of 0.5", u.searchThroughNewManager)
	u.replace(t, 2, u.released)
	awaitMore("after the restart of a worker of 0.5")

	u.stop(t, 2)
	u.stop(t, 1)
	u.start(t, 1, u.released) // the swarm's level has not risen yet
	u.start(t, 2, u.Binary)
	awaitMore("after the worker's upgrade")
	t.Run("manager of 0.5", u.searchThroughOlderManager)
	u.Control(t, "kill", "node1")
	u.start(t, 1, u.released)
	awaitMore("after the death of a manager of 0.5")

	u.replace(t, 1, u.Binary)
	u.knowsLevel(t, 1)
	awaitMore("after the whole upgrade")
	t.Run("tasks of 0.5", u.searchThroughNewManager)
}

func (u *upgrade) searchThroughNewManager(t *testing.T) {
	u.wantLines(t, u.Binary, "", []int{7}, "--grep", "line 7.", "shop")
	u.wantLines(t, u.Binary, "", []int{7}, "--grep", "LINE 7.", "-i", "--all")
	u.wantLines(t, u.Binary, "", []int{7, 8, 9}, "--grep", "line 7.", "-A", "2", "shop")
	u.wantLines(t, u.Binary, "", []int{5, 6, 7}, "--grep", "line 7.", "-B", "2", "--deploy", "1", "shop")
	u.wantLines(t, u.Binary, "", []int{6, 7, 8}, "--grep", "line 7.", "-C", "1", "--tail", "6", "--all")
	u.wantLines(t, u.released, "", []int{7}, "--grep", "line 7.", "--deploy", "1", "shop")
	u.wantLines(t, u.released, "", []int{7}, "--grep", "line 7.", "--follow", "--until", "3s", "shop")
}

func (u *upgrade) searchThroughOlderManager(t *testing.T) {
	const note = "note: before meshswarm 0.6, --grep misses a text that has color codes within it\n"
	u.wantLines(t, u.Binary, note, []int{7}, "--grep", " 7.", "shop")
	u.wantLines(t, u.Binary, note, []int{7}, "--grep", " 7.", "--all")
	for _, flag := range []string{"-A", "-B", "-C"} {
		out, err := u.Run("-H", u.Socket(1), "logs", "--grep", " 7.", flag, "1", "shop")
		if err == nil || !strings.HasPrefix(out, "-A, -B and -C need a manager with meshswarm 0.6") {
			t.Errorf("%s: %v\n%s", flag, err, out)
		}
	}
}

// wantLines checks that a search prints a note, and then the lines with these numbers of each node.
func (u *upgrade) wantLines(t *testing.T, program, note string, numbers []int, args ...string) {
	t.Helper()
	out, err := lab.Command(program, nil, append([]string{"-H", u.Socket(1), "logs"}, args...)...)
	text, noted := strings.CutPrefix(out, note)
	got := map[string][]int{}
	for line := range strings.Lines(text) {
		var number int
		_, after, _ := strings.Cut(line, "@")
		node, _, _ := strings.Cut(after, "#")
		_, _ = fmt.Sscanf(line[strings.LastIndex(line, " ")+1:], "%d.", &number) // 0 is never wanted
		got[node] = append(got[node], number)
	}
	isWanted := len(got) == 2 && slices.Equal(got["node1"], numbers) && slices.Equal(got["node2"], numbers)
	if err != nil || !noted || !isWanted {
		t.Errorf("%s logs %q: %v, want %q and the lines %v of each node:\n%s", program, args, err, note, numbers, out)
	}
}

func (u *upgrade) start(t *testing.T, i int, program string) {
	t.Helper()
	l := *u.Lab
	l.Binary = program
	l.Control(t, "start", fmt.Sprint("node", i))
}

// replace stops node i of two, and starts it with a program.
func (u *upgrade) replace(t *testing.T, i int, program string) {
	t.Helper()
	u.stop(t, i)
	u.start(t, i, program)
	u.NodesAre(t, 1, "node1 Ready Reachable", "node2 Ready ")
}

// followLogs starts `logs --follow`. The function that it returns has the JSON so far, or fails if the command has
// ended.
func (u *upgrade) followLogs(t *testing.T, name string) (printed func() string) {
	out, err := os.Create(filepath.Join(t.TempDir(), "printed"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	var warnings strings.Builder
	cmd := exec.CommandContext(t.Context(), u.Binary, "-H", u.Socket(1), "logs", "--follow", "--format", "json", name)
	cmd.Stdout, cmd.Stderr = out, &warnings
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	return func() string {
		select {
		case err := <-ended:
			t.Fatalf("logs --follow has ended: %v\n%s", err, &warnings)
		default:
		}
		text, err := os.ReadFile(out.Name())
		if err != nil {
			t.Fatal(err)
		}
		return string(text[:strings.LastIndex(string(text), "\n")+1])
	}
}

// resumeLogs returns a function that runs `logs --cursor-file`, and returns the JSON of all runs so far.
func (u *upgrade) resumeLogs(t *testing.T) (printed func() string) {
	cursor, all := filepath.Join(t.TempDir(), "cursor"), ""
	return func() string {
		// A run may fail while the manager starts, and the next one has to go on from there.
		out, _ := exec.CommandContext(t.Context(), u.Binary, "-H", u.Socket(1), "logs", "--all", "--format", "json",
			"--cursor-file", cursor).Output()
		all += string(out)
		return all
	}
}

// awaitMoreLines waits until each node's task has had fifty more lines printed.
func awaitMoreLines(t *testing.T, what string, printed func() string) {
	t.Helper()
	before := countLines(t, what, printed())
	lab.Eventually(t, time.Minute, "lines "+what, func() error {
		now := countLines(t, what, printed())
		if min(now["node1"]-before["node1"], now["node2"]-before["node2"]) < 50 {
			return fmt.Errorf("%v after %v", now, before)
		}
		return nil
	})
}

// countLines returns the number of lines by node. It fails the test if one is missing, repeated or incomplete.
func countLines(t *testing.T, what, printed string) map[string]int {
	t.Helper()
	type object struct {
		Stack, Service, Node, Stream, Text string
		Deploy                             int
	}
	counts := map[string]int{}
	for line := range strings.Lines(printed) {
		var got object
		err := json.Unmarshal([]byte(line), &got)
		counts[got.Node]++
		want := object{Stack: "shop", Service: "shop_counter", Node: got.Node, Stream: "stdout", Deploy: 1,
			Text: fmt.Sprintf("line %d.", counts[got.Node])}
		if err != nil || got != want {
			t.Fatalf("lines %s: %v, want %+v:\n%s", what, err, want, line)
		}
	}
	return counts
}
