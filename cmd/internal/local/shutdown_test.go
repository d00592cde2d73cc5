package local

import (
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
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

func TestShuttingDown(t *testing.T) {
	// Like a node, the test catches SIGHUP. Under nohup, its children would otherwise ignore it.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)

	for name, c := range map[string]struct {
		// What systemctl does when it is first asked about the machine, and what it does later.
		first, later string
		want         bool
	}{
		"a restart of the node": {"echo running", "echo stopping", false},
		"a shutdown":            {"echo stopping; exit 1", "echo running", true},
		"no system bus":         {"exit 1", "echo stopping", false},
		"SIGTERM at a shutdown": {"kill -TERM $$", "echo stopping; exit 1", true},
		"SIGHUP at a shutdown":  {"kill -HUP $$", "echo stopping; exit 1", true},
		"SIGTERM at a logout":   {"kill -TERM $$", "echo running", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("PATH", dir)
			script := `#!/bin/sh
				[ "$1" = --system ] || { echo running; exit; }
				[ ! -e "$0.asked" ] || { ` + c.later + `; exit; }
				: >"$0.asked"
				` + c.first
			if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			got, err := new(shutdownWatch).shuttingDown(t.Context())
			if got != c.want || err != nil {
				t.Errorf("got %t and the error %v, want %t", got, err, c.want)
			}
		})
	}
}
