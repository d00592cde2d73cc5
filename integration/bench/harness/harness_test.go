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

// TestBedClose: Close ends all processes, even those that ignore the signal, in reverse order.
func TestBedClose(t *testing.T) {
	b, err := NewBed()
	if err != nil {
		t.Fatal(err)
	}
	p, err := b.Start("", "sleeper", "sh", "-c", "echo up; sleep 1000 & wait")
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Await(t.Context(), time.Minute, func() error { _, err := Resident(p.Pid); return err }); err != nil {
		t.Error(err)
	}
	if err := p.Await(t.Context(), time.Minute, func() error {
		if children, err := Children(p.Pid); len(children) != 1 {
			return fmt.Errorf("the children are %v: %v", children, err)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	if _, err := CPU(p.Pid); err != nil {
		t.Error(err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if _, err := CPU(p.Pid); err == nil {
		t.Error("the process still runs")
	}
	if _, err := os.Stat(b.Dir); !os.IsNotExist(err) {
		t.Errorf("the folder is still there: %v", err)
	}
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
