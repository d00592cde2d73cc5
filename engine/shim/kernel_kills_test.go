package shim

import (
	"syscall"
	"testing"
	"testing/fstest"
)

func TestKernelKills(t *testing.T) {
	machine := func(kills string) fstest.MapFS {
		return fstest.MapFS{"proc/vmstat": {Data: []byte("pgfault 99\noom_kill " + kills + "\nnuma_hit 7\n")}}
	}

	for _, c := range []struct {
		name   string
		sent   syscall.Signal
		kills  string
		code   int
		blamed bool
	}{
		{name: "killed with other processes", kills: "4", code: 137, blamed: true},
		{name: "killed after a signal to reload", sent: syscall.SIGHUP, kills: "4", code: 137, blamed: true},
		{name: "the kernel's kills were before its start", kills: "3", code: 137},
		{name: "killed on request", sent: syscall.SIGKILL, kills: "4", code: 137},
		{name: "failed by itself", kills: "4", code: 1},
	} {
		var k kernelKills
		k.begin(machine("3"))
		k.noteSignal(c.sent)

		if got := k.explain(machine(c.kills), c.code); (got != "") != c.blamed {
			t.Errorf("%s: got %q, want the kernel to be blamed: %t", c.name, got, c.blamed)
		}
	}
}
