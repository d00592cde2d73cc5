package engine

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
)

// Only a new container whose program has not run may look as if it had never been started.
func TestLoadInterruptedStart(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*ctr)
		want   container.ContainerState
	}{
		"new":            {func(*ctr) {}, container.StateCreated},
		"has a process":  {func(c *ctr) { c.Pid = 1 << 30 }, container.StateRunning},
		"has run before": {func(c *ctr) { c.Started = time.Now() }, container.StateRunning},
		"removes itself": {func(c *ctr) { c.HostConfig.AutoRemove = true }, container.StateRunning},
		"has ended unnoticed": {
			func(c *ctr) { noErrors(t, os.WriteFile(filepath.Join(c.dir, "exit.json"), []byte("{}"), 0o600)) },
			container.StateRunning,
		},
	} {
		dir := t.TempDir()
		c, _ := withData(t, reopen(t, dir))
		c.Running = true
		tc.change(c)
		noErrors(t, c.save())
		if got := reopen(t, dir).table.all[c.ID].stateLocked().Status; got != tc.want {
			t.Errorf("%s: the container is %s, want %s", name, got, tc.want)
		}
	}
}

// The guard of the machine's memory rests beside stopped containers, and notices when one starts.
func TestAnyRuns(t *testing.T) {
	e := reopen(t, t.TempDir())
	c, _ := withData(t, e)
	for _, runs := range []bool{false, true, false, true} {
		e.table.change(c, func() { c.Running = runs })
		if first, second := e.table.anyRuns(), e.table.anyRuns(); first != runs || second != runs {
			t.Errorf("anyRuns() = %v and then %v, want %v", first, second, runs)
		}
	}
}
