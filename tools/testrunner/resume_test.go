package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// smallPlan notes each stage that runs. The variable with the stage's name has its command.
const smallPlan = `
work() { echo "$1" >>"$logs/ran"; eval "${!1:-}"; }
prepare programs work programs
stage left work left &
stage right work right
wait
stage middle work middle
[ -n "${SHORTER:-}" ] || stage last work last
`

// checkout is a directory with the real scripts, in which smallPlan is the plan of `make test-all`.
type checkout struct {
	t   *testing.T
	dir string
}

func newCheckout(t *testing.T) checkout {
	t.Helper()
	c := checkout{t, t.TempDir()}
	c.shell(`mkdir -p scripts/test/plans tools integration/area
		cp "$SOURCE"/../../scripts/test/{run,stages}.sh scripts/test
		cp "$SOURCE"/testdata/{lacking,having}.txt .
		echo "$PLAN" >scripts/test/plans/all.sh
		echo lab.Main >integration/area/main_test.go
		echo bin >.gitignore
		# Instead of building the runner, this go command links to the test's own program.
		printf '#!/bin/sh\nmkdir -p "${3%%/*}" && ln -sf "$AS_RUNNER" "$3"\n' >tools/go
		chmod +x tools/go scripts/test/run.sh`)
	return c
}

func (c checkout) command(script string, env ...string) *exec.Cmd {
	c.t.Helper()
	self, err := os.Executable()
	if err != nil {
		c.t.Fatal(err)
	}
	source, err := os.Getwd()
	if err != nil {
		c.t.Fatal(err)
	}
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir = c.dir
	cmd.Env = append(env, "PATH="+c.dir+"/tools:"+os.Getenv("PATH"), "AS_RUNNER="+self, "SOURCE="+source,
		"PLAN="+smallPlan, "GORACE=atexit_sleep_ms=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // stages signal their whole run
	return cmd
}

func (c checkout) shell(script string) string {
	c.t.Helper()
	out, err := c.command(script).CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// call is one run of the plan, and what is expected of it.
type call struct {
	before string // a command
	env    []string
	ran    string // the stages, sorted
	fails  bool
	prints []string // patterns
}

func (c checkout) check(want call) {
	c.t.Helper()
	script := want.before + "\nrm -f bin/test/all/ran; exec scripts/test/run.sh all"
	out, err := c.command(script, want.env...).CombinedOutput()
	if (err != nil) != want.fails {
		c.t.Fatalf("the run with %q ends with %v:\n%s", want.env, err, out)
	}
	noted, _ := os.ReadFile(filepath.Join(c.dir, "bin/test/all/ran")) // it is missing if no stage has run
	ran := strings.Join(slices.Sorted(strings.FieldsSeq(string(noted))), " ")
	if ran != want.ran {
		c.t.Fatalf("the run with %q has the stages %q, want %q:\n%s", want.env, ran, want.ran, out)
	}
	for _, pattern := range want.prints {
		if !regexp.MustCompile(pattern).Match(out) {
			c.t.Errorf("no %q in:\n%s", pattern, out)
		}
	}
}

const (
	resumed   = "RESUME=1"
	allStages = "last left middle programs right"
)

func TestResume(t *testing.T) {
	const (
		strict = "MESHSWARM_TEST_STRICT=1"
		skips  = "=grep -v stage-exit lacking.txt"
		runs   = "=grep -v stage-exit having.txt"
	)
	for name, calls := range map[string][]call{
		"no earlier run": {{env: []string{resumed}, ran: allStages, prints: []string{"no earlier run"}}},
		"a parallel stage fails": {
			{env: []string{"left=false"}, ran: allStages, fails: true},
			{env: []string{"RESUME=yes"}, fails: true, prints: []string{"must be 0 or 1"}},
			{env: []string{resumed, "left=false"}, ran: "left programs", fails: true},
			{env: []string{resumed}, ran: "left programs", prints: []string{"right +passed, in an earlier run"}},
			{env: []string{resumed}, ran: "programs"},
			{ran: allStages},
		},
		"interrupted, and then killed": {
			{env: []string{"middle=kill -INT 0; exit"}, ran: "left middle programs right", fails: true},
			{env: []string{resumed, "programs=kill -KILL 0"}, ran: "programs", fails: true},
			{env: []string{resumed}, ran: "last middle programs"},
		},
		"a damaged and a removed result": {
			{ran: allStages},
			{before: ": >bin/test/all/left.json; rm bin/test/all/last.json", env: []string{resumed},
				ran: "last left programs"},
		},
		"a failed stage leaves the plan": {
			{env: []string{"last=false"}, ran: allStages, fails: true},
			{env: []string{resumed, "SHORTER=1"}, ran: "programs"},
		},
		"an earlier run has run the skipped test": {
			{env: []string{strict, "left" + runs, "last=false"}, ran: allStages, fails: true},
			{env: []string{strict, resumed, "last" + skips}, ran: "last programs"},
		},
		"no stage runs a test": {
			{env: []string{strict, "left" + skips, "last=false"}, ran: allStages, fails: true},
			{env: []string{strict, resumed}, ran: "last programs", fails: true, prints: []string{"no stage ran"}},
			{env: []string{strict, resumed, "left" + runs}, ran: "left programs"},
		},
		"a test is skipped after a failed preparation": {
			{env: []string{"programs=false", "left" + skips}, ran: allStages, fails: true},
			{env: []string{resumed, "left" + skips}, ran: "left programs"},
			{env: []string{resumed}, ran: "programs", prints: []string{"1 skipped"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCheckout(t)
			for _, want := range calls {
				c.check(want)
			}
		})
	}
}

func TestSummaryNamesCommits(t *testing.T) {
	skiptest.Program(t, "git", "git")
	const commit = `git add .
		git -c maintenance.auto=false -c user.name=test -c user.email=test@example.org commit -qm change
		git rev-parse --short HEAD`
	c := newCheckout(t)
	c.shell("git init -q")
	first := c.shell(commit)
	c.check(call{env: []string{"right=false", "middle=false", "last=false"}, ran: allStages, fails: true})
	c.check(call{before: "touch fix", env: []string{resumed, "middle=false", "last=false"},
		ran: "last middle programs right", fails: true})
	second := c.shell(commit)
	c.check(call{env: []string{resumed, "last=touch edit"}, ran: "last middle programs", prints: []string{
		"left +passed on " + first + ", in an earlier run\n",
		"right +passed on " + first + `\.dirty, in an earlier run\n`,
		"middle +passed on " + second + "\n",
		"last +passed on " + second + `\.\.` + second + `\.dirty\n`,
	}})
}
