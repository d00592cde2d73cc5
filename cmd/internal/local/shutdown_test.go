package local

import (
	"testing"

	"github.com/godbus/dbus/v5"
)

func TestHearsShutdown(t *testing.T) {
	prepare := func(sender string, begins bool) *dbus.Signal {
		return &dbus.Signal{Sender: sender, Name: logind + ".Manager.PrepareForShutdown", Body: []any{begins}}
	}
	restarted := func(sender string) *dbus.Signal {
		return &dbus.Signal{Sender: sender, Name: busDaemon + ".NameOwnerChanged", Body: []any{logind, ":1.1", ":1.9"}}
	}
	for name, c := range map[string]struct {
		signals []*dbus.Signal
		want    bool
	}{
		"a shutdown":           {[]*dbus.Signal{prepare(":1.1", true)}, true},
		"a cancelled shutdown": {[]*dbus.Signal{prepare(":1.1", false)}, false},
		"another sender":       {[]*dbus.Signal{prepare(":1.9", true)}, false},
		"logind has restarted": {[]*dbus.Signal{restarted(busDaemon), prepare(":1.9", true)}, true},
		"someone else says so": {[]*dbus.Signal{restarted(":1.9"), prepare(":1.9", true)}, false},
	} {
		signals := make(chan *dbus.Signal, len(c.signals))
		for _, s := range c.signals {
			signals <- s
		}
		close(signals)
		if got := hearsShutdown(signals, ":1.1"); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
