package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/tools/testrunner/rows"
)

// call is one run of a small table, and what is expected of it.
type call struct {
	words string
	// scripts replace the command `true` of some rows and preparations.
	scripts map[string]string
	// limit replaces a limit that is never reached.
	limit time.Duration
	// The run is interrupted as soon as a script has created the file "interrupt".
	interrupts bool

	ran    string // the rows and preparations, sorted
	fails  bool
	prints []string // patterns
}

// smallSession returns a session whose commands note their names in the file "ran".
func smallSession(c call, out *syncBuffer) session {
	note := func(name string) string { return "echo " + name + " >>ran; " + c.scripts[name] }
	row := func(name string, turn rows.Turn, needs ...rows.Need) rows.Row {
		inCI := name != "last" && name != "rare"
		return rows.Row{Name: name, CI: inCI, Turn: turn, Needs: needs, Script: []string{"bash", "-c", note(name)}}
	}

	s := session{limit: time.Hour, results: results{"results"}, out: out}
	if c.limit != 0 {
		s.limit = c.limit
	}
	s.table = []rows.Row{
		row("idle", rows.Idle), row("left", rows.Next, "engine"), row("right", rows.Beside, "engine"),
		row("last", rows.Next), row("rare", rows.Next, "rare"),
	}
	s.recipes = map[rows.Need]rows.Preparation{
		"tools":  {Do: note("tools")},
		"engine": {After: []rows.Need{"tools"}, Do: note("engine"), Undo: note("undo")},
		"rare":   {Do: "true", Program: "no-such-program"},
	}
	return s
}

type syncBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func (c call) check(t *testing.T) {
	t.Helper()
	if err := os.WriteFile("ran", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	var out syncBuffer
	s := smallSession(c, &out)
	chosen, err := choose(s.table, s.recipes, strings.Fields(c.words), s.results)
	if err != nil {
		t.Fatal(err)
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan error, 1)
	go func() { ended <- s.run(ctx, chosen) }()
	if c.interrupts {
		polltest.Until(t, "the script asks for the interrupt", func() bool { return os.Remove("interrupt") == nil })
		interrupt()
	}
	if err := <-ended; errors.Is(err, errFailed) != c.fails || (err != nil && !c.fails) {
		t.Fatalf("the run of %q ends with %v, want a failure: %v\n%s", c.words, err, c.fails, out.text)
	}

	noted, err := os.ReadFile("ran")
	if err != nil {
		t.Fatal(err)
	}
	ran := strings.Join(slices.Sorted(strings.FieldsSeq(string(noted))), " ")
	if ran != c.ran && c.limit == 0 { // a limit may end a script before its first line
		t.Fatalf("the run of %q has run %q, want %q:\n%s", c.words, ran, c.ran, out.text)
	}
	for _, pattern := range c.prints {
		if !regexp.MustCompile(pattern).Match(out.text) {
			t.Errorf("no %q in:\n%s", pattern, out.text)
		}
	}
}

func TestSession(t *testing.T) {
	const (
		everything = "engine idle last left right tools undo"
		forever    = "exec sleep 1d"
	)
	type scripts = map[string]string
	after := func(name string) string { return "until grep -qx " + name + " ran; do sleep 0.01; done" }
	printing := func(name string) string {
		path, err := filepath.Abs(filepath.Join("testdata", name+".txt"))
		if err != nil {
			t.Fatal(err)
		}
		return "grep -v stage-exit " + path
	}
	const begins = `echo '{"Action":"run","Package":"a","Test":"TestHangs"}'; `

	for name, calls := range map[string][]call{
		"all rows pass, and need not run again": {
			{words: "all", ran: everything,
				prints: []string{"4 of 5 rows have passed", "rare is left out, because it needs no-such-program"}},
			{words: "all", prints: []string{"left +passed, in an earlier run"}},
			{words: "l*", ran: "engine last left tools undo"},
		},
		"CI is a part of all": {
			{words: "ci", ran: "engine idle left right tools undo", prints: []string{"3 of 5 rows"}},
			{words: "all", ran: "last"},
		},
		"rows take their turns": {
			{words: "all", ran: everything, scripts: scripts{
				"idle": after("last"), "left": after("right") + "; touch left", "right": after("left"),
				"last": "test -e left", "undo": "grep -qx last ran || echo early >>ran"}},
		},
		"a row that passes when repeated is flaky": {
			{words: "all", scripts: scripts{"left": printing("failures")}, ran: everything, fails: true},
			{words: "all", scripts: scripts{"left": "false"}, ran: "engine left tools undo", fails: true},
			{words: "all", ran: "engine left tools undo", prints: []string{"left +flaky",
				`Flaky:\n  sample/bad TestParent/child \(results/failed/left.1.log\)`, "failed/left.2.log"}},
			{words: "all", prints: []string{"left +flaky", "right +passed"}},
		},
		"a failed preparation stops only its rows, and makes none flaky": {
			{words: "left", ran: "engine left tools undo"},
			{words: "left last", scripts: scripts{"tools": "false"}, ran: "last tools", fails: true,
				prints: []string{"setup-tools +failed", "left +not run"}},
			{words: "left", scripts: scripts{"engine": "false"}, ran: "engine tools undo", fails: true},
			{words: "all", ran: "engine idle left right tools undo", prints: []string{"left +passed\n"}},
		},
		"an interrupted row is not flaky": {
			{words: "left last", scripts: scripts{"left": "touch interrupt; " + forever}, interrupts: true,
				ran: "engine left tools undo", fails: true, prints: []string{"left +interrupted", "last +not run"}},
			{words: "left", ran: "engine left tools undo", prints: []string{"left +passed\n"}},
		},
		"a row has a limit": {
			{words: "last", scripts: scripts{"last": forever}, limit: 100 * time.Millisecond, fails: true,
				prints: []string{"last: the stage has exceeded its limit", "last +failed"}},
		},
		"a test is cut off": {
			{words: "last", scripts: scripts{"last": begins + "false"}, ran: "last", fails: true,
				prints: []string{"Failed:\n  a TestHangs"}},
		},
		"a skipped test has to run in some row of a set": {
			{words: "left", scripts: scripts{"left": printing("lacking")}, ran: "engine left tools undo"},
			{words: "ci", ran: "engine idle right tools undo", fails: true,
				prints: []string{"no row ran sample/good TestNeeds"}},
			{words: "all", scripts: scripts{"last": printing("having")}, ran: "last"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AS_RUNNER", "1") // this program is the guard
			t.Setenv("GORACE", "atexit_sleep_ms=0")
			t.Chdir(t.TempDir())
			if err := os.Mkdir("results", 0o755); err != nil {
				t.Fatal(err)
			}
			for _, c := range calls {
				c.check(t)
			}
		})
	}
}

func TestChooseNamed(t *testing.T) {
	table := []rows.Row{{Name: "first"}, {Name: "other"}, {Name: "second", SkippedBy: "first"}}
	r := results{t.TempDir()}
	chosen := func(name string) (names string) {
		c, err := choose(table, nil, []string{name}, r)
		if err != nil {
			return err.Error()
		}
		for _, row := range c.pending {
			names += row.Name + " "
		}
		return names
	}

	for name, want := range map[string]string{
		"second": "first second ",
		"third":  "there is no row third: `make rows` lists them",
		"[":      "there is no row [: `make rows` lists them",
	} {
		if got := chosen(name); got != want {
			t.Errorf("choose(%q) = %q, want %q", name, got, want)
		}
	}

	if err := (stage{Name: "first", Ended: true}).save(r.dir); err != nil {
		t.Fatal(err)
	}
	if got := chosen("second"); got != "second " {
		t.Errorf("after the first row has run, choose(second) = %q", got)
	}
}
