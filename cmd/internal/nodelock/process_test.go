package nodelock

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestParseStat(t *testing.T) {
	const rest = " S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 4711 20\n"
	for _, name := range []string{"(bash)", "(a b)", "(x) y)", "()"} {
		state, start, err := parseStat("12 " + name + rest)
		if state != "S" || start != 4711 || err != nil {
			t.Errorf("%s: %s, %d, %v", name, state, start, err)
		}
	}
	for _, text := range []string{"", "12 (x) S 1", "12 (x) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 x"} {
		if _, _, err := parseStat(text); err == nil {
			t.Errorf("%q is read", text)
		}
	}
}

func TestProcess(t *testing.T) {
	self, err := FindProcess(os.Getpid())
	if err != nil || !self.Alive() {
		t.Fatal(self, err)
	}
	if err := self.Signal(syscall.Signal(0)); err != nil {
		t.Error(err)
	}
	reused := Process{PID: self.PID, Start: self.Start + 1}
	if err := reused.Signal(syscall.Signal(0)); !errors.Is(err, errGone) || reused.Alive() {
		t.Errorf("a process with another start: %v", err)
	}
}
