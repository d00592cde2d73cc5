package sched

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/raft/state"
)

// pacedSet returns a scenario with the replicated volume "data", whose replication has begun at a level.
func pacedSet(t *testing.T, level string) (s *scenario, run func(lines ...string) *state.VolumeSet) {
	s = &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	t.Cleanup(s.close)
	run = func(lines ...string) *state.VolumeSet {
		for _, line := range lines {
			s.command(strings.Fields(line))
			s.settle()
		}
		return s.store.View().VolumeSetOf("data")
	}
	run("level "+level, "network ingress ingress", "node a",
		"service db volume=data label=meshswarm.volumes.copies=1", "work", "node b", "set copy", "level 5")
	return s, run
}

func TestOnlyNewReplicationAdapts(t *testing.T) {
	_, run := pacedSet(t, "5")
	if p := run().Policy; !p.AutoPause || !p.AutoEvery {
		t.Errorf("new replication: %+v", p)
	}
	_, run = pacedSet(t, "4")
	if p := run("service db force=1", "work").Policy; !p.Active() || p.AutoPause || p.AutoEvery {
		t.Errorf("after an upgrade: %+v", p)
	}
	p := run("service db label=meshswarm.volumes.copies=1 label=meshswarm.volumes.pause=auto").Policy
	if !p.AutoPause || !p.AutoEvery {
		t.Errorf("with the label: %+v", p)
	}
}

func TestCostFollowsTheVolume(t *testing.T) {
	s, run := pacedSet(t, "5")
	cost := state.HolderStatus{Pause: 10 * time.Second, Every: 20 * time.Minute}
	s.reportSet(run(), "a", state.VolumeSetReport{Status: &cost})
	set := run("set move data b")
	for i := 0; i < 10 && set.Holder != "b"; i++ {
		set = run("set step", "work")
	}
	if set.Holder != "b" || set.Status != cost {
		t.Errorf("on %s: %+v", set.Holder, set.Status)
	}
}

func TestUpdateWaitsForSlowSnapshot(t *testing.T) {
	for _, c := range []struct {
		level       string
		pause, want time.Duration
	}{
		{"5", 12 * time.Second, 4 * time.Minute},
		{"5", time.Minute, 5 * time.Minute},
		{"4", time.Minute, 2 * time.Minute},
	} {
		s, run := pacedSet(t, c.level)
		s.reportSet(run(), "a", state.VolumeSetReport{Status: &state.HolderStatus{Pause: c.pause}})
		if q := run("service db image=db:2", "advance "+(c.want-time.Second).String()).Requests[0]; !q.Pending() {
			t.Errorf("%+v: too early: %s", c, q.Err)
		}
		if q := run("advance 2s").Requests[0]; q.Err != "it took more than "+c.want.String() {
			t.Errorf("%+v: %+v", c, q)
		}
	}
}
