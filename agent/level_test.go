package agent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/state"
)

// A program that is too old for a node's data ends before it changes any of it.
func TestDowngradeIsRefused(t *testing.T) {
	dir := t.TempDir()
	m := config.Stored{Managers: []string{"192.0.2.1:2377"}}
	for _, level := range []int{0, 1, state.Level, state.Level + 1} {
		m.Level = level
		if err := m.Save(dir); err != nil {
			t.Fatal(err)
		}
		before, err := os.ReadFile(filepath.Join(dir, datadir.Node))
		if err != nil {
			t.Fatal(err)
		}
		_, err = newDaemon(t.Context(), config.Config{
			DataDir: dir, Socket: filepath.Join(t.TempDir(), "s"),
			ListenAddr: "127.0.0.1:1", DockerHost: "unix:///nowhere",
		})
		if refused := errors.Is(err, state.ErrNewer); refused != (level > state.Level) {
			t.Errorf("level %d: %v", level, err)
		}
		if after, err := os.ReadFile(filepath.Join(dir, datadir.Node)); err != nil || string(after) != string(before) {
			t.Errorf("level %d: changed to %s, %v", level, after, err)
		}
	}
}
