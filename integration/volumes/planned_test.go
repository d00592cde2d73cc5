package volumes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// These are the last steps of TestFailover. No snapshot is due in them, so only final ones can have the writes.

// down stops a node in order, and fails the test if it warns.
func (c counting) down(t *testing.T, node int) {
	t.Helper()
	c.Disturb()
	if out := c.On(node, "down"); !strings.Contains(out, "The node and its tasks have stopped") {
		t.Errorf("node%d: %s", node, out)
	}
	c.Kill(node) // its process may not have ended yet
}

// The failover after a planned reboot has every write.
func (c counting) stopHolder(t *testing.T) {
	c.On(1, "service", "update", "--detach", "--label-add", state.LabelVolumeEvery+"=24h",
		"--label-add", fmt.Sprint(state.LabelVolumeFailover, "=", failoverWait), "db")
	holder, keeper := c.await(t, "the shorter wait", func(s *state.VolumeSet) bool {
		return s.Obeyed.Wait == failoverWait
	})
	written := c.count(t, holder)
	c.down(t, holder)
	c.await(t, "a failover from the final snapshot", func(s *state.VolumeSet) bool {
		return len(s.Former) == 1 && s.Last.Final
	})
	if n := c.count(t, keeper); n <= written {
		t.Errorf("the counter is at %d after the failover, and was at %d", n, written)
	}
}

// The holder's keeper is still away, so that nobody renews its lease.
func (c counting) stopManager(t *testing.T) {
	holder, keeper := c.await(t, "a lease", func(s *state.VolumeSet) bool { return s.Obeyed.Wait > 0 && !s.Arriving })
	c.down(t, 1)
	for until := time.Now().Add(failoverWait); time.Now().Before(until); {
		c.count(t, holder)
	}
	c.count(t, holder)
	for _, node := range []int{1, keeper} {
		c.Engine = c.engines[node]
		c.Start(node)
	}
	c.await(t, "a lease again", func(s *state.VolumeSet) bool {
		return s.Obeyed.Wait > 0 && len(s.Former) == 0 && s.Copy(s.Keepers[0]).Taken.After(s.Last.Since)
	})
	c.await(t, "no fork of the final snapshot", func(s *state.VolumeSet) bool { return len(s.Forks) == 2 })
}

func (c counting) removeService(t *testing.T) {
	lab.Eventually(t, time.Minute, "the last write", func() error {
		_, err := c.ask(1, "INCR the-last-write")
		return err
	})
	c.On(1, "service", "rm", "db")
	c.await(t, "the final snapshot on the keeper", func(s *state.VolumeSet) bool {
		return !s.Policy.Active() && s.HasFinal(s.Keepers[0])
	})
	if !strings.Contains(c.On(1, "volume", "export", "--quiet", "--snapshot", "newest", c.volume), "the-last-write") {
		t.Error("the newest snapshot lacks the last write")
	}
}
