package sched

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// pacedSet returns a scenario with the replicated volume "data".
func pacedSet(t *testing.T) (s *scenario, run func(lines ...string) *state.VolumeSet) {
	s = &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	t.Cleanup(s.close)
	run = func(lines ...string) *state.VolumeSet {
		for _, line := range lines {
			s.command(strings.Fields(line))
			s.settle()
		}
		return s.store.View().VolumeSetOf("data")
	}
	run("network ingress ingress", "node a",
		"service db volume=data label=meshswarm.volumes.copies=1", "work", "node b", "set copy")
	return s, run
}

func TestReplicationAdapts(t *testing.T) {
	s, run := pacedSet(t)
	check := func(what string, set *state.VolumeSet) {
		if p := set.Policy; !p.AutoPause || !p.AutoEvery {
			t.Errorf("%s has the policy %+v, want one that adapts", what, p)
		}
	}
	check("a new set", run())

	stored := run().Clone()
	stored.Policy.AutoPause, stored.Policy.AutoEvery = false, false
	s.apply(state.Op{Action: state.Update, Object: stored, Expected: stored.Modified})
	check("a set that was stored with fixed intervals", run("leader"))
}

func TestCostFollowsTheVolume(t *testing.T) {
	s, run := pacedSet(t)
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
		label       string
		pause, want time.Duration
	}{
		{"", 12 * time.Second, 4 * time.Minute},
		{"", time.Minute, 5 * time.Minute},
		{" label=meshswarm.volumes.pause=90s", time.Minute, 2 * time.Minute},
	} {
		s, run := pacedSet(t)
		run("service db label=meshswarm.volumes.copies=1"+c.label, "work")
		s.reportSet(run(), "a", state.VolumeSetReport{Status: &state.HolderStatus{Pause: c.pause}})
		if q := run("service db image=db:2", "advance "+(c.want-time.Second).String()).Requests[0]; !q.Pending() {
			t.Errorf("%+v: too early: %s", c, q.Err)
		}
		if q := run("advance 2s").Requests[0]; q.Err != "it took more than "+c.want.String() {
			t.Errorf("%+v: %+v", c, q)
		}
	}
}
