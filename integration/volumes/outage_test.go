package volumes

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// TestAllMachinesStop stops the three machines of a swarm in the orders that could lose writes. No snapshot is due
// meanwhile, and the holder is always the last to return.
func TestAllMachinesStop(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	c := counting{Machines: lab.NewMachines(t, 3), volume: "data"}
	archive := filepath.Join(t.TempDir(), "image.tar")
	out, err := lab.Command("docker", []string{"DOCKER_HOST=" + c.Engine}, "save", "--output", archive, images.Redis)
	if err != nil {
		t.Fatal(out, err)
	}
	c.Engine = "" // each node needs volumes of its own
	c.Swarm(3)
	c.On(1, "image", "load", "--input", archive)
	c.On(1, "service", "create", "--name", "db", "--detach", "--publish", "6379:6379", "--no-healthcheck",
		"--constraint", "node.hostname!=node1", "--mount", "source=data,target=/data", "--stop-grace-period", "1s",
		"--label", state.LabelVolumeCopies+"=1", "--label", state.LabelVolumeEvery+"=24h",
		"--label", state.LabelVolumePause+"=1m", "--label", fmt.Sprint(state.LabelVolumeFailover, "=", failoverWait),
		images.Redis, "--appendonly", "yes", "--appendfsync", "always")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"the holder stops last", c.stopHolderLast}, {"all are killed", c.killAll},
		{"the final snapshot arrives without a leader", c.stopWithoutLeader}, {"a drain", c.drainHolder},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// writeAhead makes a copy, and then 223 writes that it lacks.
func (c counting) writeAhead(t *testing.T) (holder, keeper, written int) {
	t.Helper()
	c.count(t, 1)
	holder, keeper = c.await(t, "a lease", func(s *state.VolumeSet) bool {
		return s.Obeyed.Wait > 0 && len(s.Obeyed.Keepers) == 1 && len(s.Former) == 0 && s.Change == nil
	})
	c.On(1, "volume", "snapshot", c.volume)
	for range 223 {
		written = c.count(t, holder)
	}
	return holder, keeper, written
}

// startAll starts nodes at once, because each manager waits for the others.
func (c counting) startAll(t *testing.T, nodes ...int) {
	var starting sync.WaitGroup
	defer starting.Wait()
	for _, node := range nodes {
		starting.Go(func() {
			if out, err := c.Up(node); err != nil {
				t.Errorf("start node%d: %v %s", node, err, out)
			}
		})
	}
}

// wantWait starts the holder long after a failover would be due, and checks the counter.
func (c counting) wantWait(t *testing.T, holder, written int, reason string) {
	t.Helper()
	var began time.Time
	var replaced bool
	c.await(t, "the wait for the holder", func(s *state.VolumeSet) bool {
		if began.IsZero() || !strings.Contains(s.Problem, reason) {
			began = time.Now()
		}
		replaced = len(s.Former) > 0
		return replaced || time.Since(began) > 2*failoverWait
	})
	status, _ := lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "status")
	t.Log(status)
	if !strings.Contains(status, fmt.Sprintf("→ on node%d: meshswarm up", holder)) {
		t.Error("the next step is not to start the holder")
	}
	c.startAll(t, holder)
	n := c.count(t, 1)
	t.Logf("%d of %d acknowledged writes are left", min(n-1, written), written)
	if n <= written || replaced {
		t.Errorf("the counter is at %d, and was at %d; a failover has happened: %t", n, written, replaced)
	}
}

func (c counting) stopHolderLast(t *testing.T) {
	holder, keeper, written := c.writeAhead(t)
	c.down(t, 1)
	c.down(t, keeper)
	out, _ := lab.Command(c.Binary, nil, "-H", c.Nodes[holder-1].Host, "down")
	if !strings.Contains(out, "start it again to use them") {
		t.Errorf("the holder does not warn: %s", out)
	}
	c.Kill(holder)
	c.startAll(t, 1, keeper)
	c.wantWait(t, holder, written, "it was stopped, too")
}

func (c counting) killAll(t *testing.T) {
	holder, keeper, written := c.writeAhead(t)
	c.Disturb()
	for node := 1; node <= 3; node++ {
		c.Signal(node, syscall.SIGSTOP)
	}
	for node := 1; node <= 3; node++ {
		c.Kill(node)
	}
	c.startAll(t, 1, keeper)
	c.wantWait(t, holder, written, "it has crashed, too")
}

func (c counting) stopWithoutLeader(t *testing.T) {
	for _, node := range []string{"node2", "node3"} {
		lab.Eventually(t, time.Minute, "the demotion of "+node, func() error {
			out, err := lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "node", "demote", node)
			if err == nil {
				out, err = lab.Command(c.Binary, nil, "-H", c.Nodes[0].Host, "node", "inspect", "--format",
					"{{.ManagerStatus}}", node)
			}
			if !strings.Contains(out, "<nil>") {
				return fmt.Errorf("%s %w", out, lab.ErrOr(err))
			}
			return nil
		})
	}
	holder, keeper, written := c.writeAhead(t)
	c.Kill(1)
	c.down(t, holder)
	c.down(t, keeper)
	c.startAll(t, 1, keeper)
	c.await(t, "a failover from the final snapshot", func(s *state.VolumeSet) bool {
		return len(s.Former) == 1 && s.Last.Final
	})
	if n := c.count(t, keeper); n <= written {
		t.Errorf("the counter is at %d after the failover, and was at %d", n, written)
	}
	c.startAll(t, holder)
	c.await(t, "no fork", func(s *state.VolumeSet) bool { return len(s.Former)+len(s.Forks) == 0 })
}

// The volume moves to its keeper, so the drained node has the only copy until node1 has one.
func (c counting) drainHolder(t *testing.T) {
	c.On(1, "service", "update", "--constraint-rm", "node.hostname!=node1", "db")
	holder, _, _ := c.writeAhead(t)
	id := c.On(1, "node", "inspect", "--format", "{{.ID}}", "node1")
	t.Log(c.On(1, "node", "update", "--availability", "drain", "--wait", fmt.Sprint("node", holder)))
	s, err := api.New(c.Nodes[0].API).VolumeSet(t.Context(), c.volume)
	if err != nil || s.Copy(id).Snapshot == "" {
		t.Fatalf("after the drain: %+v, %v", s, err)
	}
	t.Log("the new holder's first snapshot was taken after", s.Copy(id).Taken.Sub(s.Last.Since))
}
