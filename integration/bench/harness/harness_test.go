package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// client replaces the benchmark's program: it records the addresses that it gets, and returns higher results each time.
const client = `#!/bin/sh
echo "$2" >>"$0.log"
case "$2" in *broken*) echo it is broken >&2; exit 1 ;; esac
n=$(wc -l <"$0.log")
echo "{\"Value\": $n, \"Count\": 10, \"CPU\": 2}"
`

// TestRun: ways are measured forwards and backwards, the first round is ignored, and a way that fails repeatedly is
// skipped.
func TestRun(t *testing.T) {
	self := filepath.Join(t.TempDir(), "client")
	if err := os.WriteFile(self, []byte(client), 0o755); err != nil {
		t.Fatal(err)
	}
	b := &Bed{Self: self}
	trial := Trial{
		Load: loads.Spec{Kind: loads.Upload},
		Ways: []Way{{Name: "A", Addr: "A"}, {Name: "B", Addr: "B"}, {Name: "C", Addr: "broken"},
			{Name: "D", Missing: "not there"}},
		Rows: []Row{{ID: "x", Unit: "1/s"}},
	}
	rows, err := b.Run(t.Context(), trial, Pace{Rounds: 3, For: time.Millisecond, Log: t.Logf})
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(self + ".log")
	if err != nil {
		t.Fatal(err)
	}
	order := ""
	for line := range strings.Lines(string(text)) {
		var s loads.Spec
		if err := json.Unmarshal([]byte(line), &s); err != nil {
			t.Fatal(err)
		}
		order += s.Addr + " "
	}
	if want := "A B broken broken broken B A A B B A "; order != want {
		t.Errorf("measured in the order %s, want %s", order, want)
	}
	s := rows[0].Series
	if len(s[0].Values) != 3 || s[0].Values[0] != 7 || s[0].PerCPU[2] != 5 || len(s[1].Values) != 3 {
		t.Errorf("A %+v, B %+v", s[0], s[1])
	}
	if !strings.Contains(s[2].Missing, "it is broken") || s[3].Missing != "not there" {
		t.Errorf("C %+v, D %+v", s[2], s[3])
	}
}

// sleeper is a script with a child. At SIGTERM it appends its name to the file $1, and runs the command $2.
const sleeper = `sleep 1000 & trap 'echo $0 >>"$1"' TERM; echo ready; wait; $2`

// TestBedClose: Close ends all processes, even those that ignore the signal, in reverse order.
func TestBedClose(t *testing.T) {
	b, err := NewBed()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() }) // for a test that fails early
	signalled := filepath.Join(t.TempDir(), "signalled")
	var pids []int
	for _, c := range []struct{ name, afterSignal string }{
		{"first", "exit"},
		{"stubborn", "exec sleep 1000"},
		{"last", "exit"},
	} {
		p, err := b.Start("", c.name, "sh", "-c", sleeper, c.name, signalled, c.afterSignal)
		if err != nil {
			t.Fatal(err)
		}
		polltest.Until(t, c.name+" to set its trap", func() bool { return p.tail() == "ready" })
		children, err := Children(p.Pid)
		if len(children) != 1 {
			t.Fatalf("the children of %s are %v: %v", c.name, children, err)
		}
		if _, err := CPU(p.Pid); err != nil {
			t.Error(err)
		}
		if !runs(p.Pid) {
			t.Fatalf("%s does not run", c.name)
		}
		pids = append(pids, p.Pid, children[0])
	}

	if err := b.Close(); err != nil {
		t.Error(err)
	}
	order, err := os.ReadFile(signalled)
	if want := "last\nstubborn\nfirst\n"; string(order) != want {
		t.Errorf("SIGTERM came in the order %q (%v), want %q", order, err, want)
	}
	for _, pid := range pids {
		polltest.Until(t, fmt.Sprint("the end of process ", pid), func() bool { return !runs(pid) })
	}
	if _, err := os.Stat(b.Dir); !os.IsNotExist(err) {
		t.Errorf("the directory is still there: %v", err)
	}
}

// runs reports whether a process exists and is no zombie, which has no memory.
func runs(pid int) bool {
	size, err := Resident(pid)
	return err == nil && size > 0
}

// TestAwaitEnd: if the process ends, the error of Await contains its last output.
func TestAwaitEnd(t *testing.T) {
	b, err := NewBed()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}()
	p, err := b.Start("", "failing", "sh", "-c", "echo no luck >&2; exit 3")
	if err != nil {
		t.Fatal(err)
	}
	err = p.Await(t.Context(), time.Minute, func() error { return context.DeadlineExceeded })
	if err == nil || !strings.Contains(err.Error(), "no luck") {
		t.Errorf("got %v", err)
	}
}

// TestOwnWarmUp: a load with its own time to warm up has no ignored round, and the line is drained before each one.
func TestOwnWarmUp(t *testing.T) {
	order := ""
	way := Way{
		Drain: func(context.Context) error { order += "drain "; return nil },
		Do: func(context.Context, loads.Spec) (loads.Result, error) {
			order += "measure "
			return loads.Result{Value: 0.5}, nil
		},
	}
	trial := Trial{Load: loads.Spec{Warm: time.Second}, Ways: []Way{way}, Rows: []Row{{Scale: 1000}}}
	rows, err := new(Bed).Run(t.Context(), trial, Pace{Rounds: 2, Log: t.Logf})
	if err != nil || order != "drain measure drain measure " || fmt.Sprint(rows[0].Series[0].Values) != "[500 500]" {
		t.Errorf("%s: %+v, %v", order, rows, err)
	}
}
