package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

const testWait = 10 * time.Second

// fenceTest is a holder's Fence with a clock and promisers that the test owns.
type fenceTest struct {
	*Fence
	t      *testing.T
	now    lease.Time
	silent []string // "" is the leader
	// slow is how long an answer takes.
	slow time.Duration
}

func newFenceTest(t *testing.T, leases map[string]lease.Lease) *fenceTest {
	f := &fenceTest{t: t, now: lease.Time(time.Hour)}
	answer := func(node string) Ask {
		return func(_ context.Context, q lease.Question) (lease.Answer, error) {
			f.now += lease.Time(f.slow)
			if slices.Contains(f.silent, node) {
				return lease.Answer{}, errors.New("no answer")
			}
			return lease.Answer{Promised: slices.Collect(maps.Keys(q.Epochs))}, nil
		}
	}
	f.Fence = NewFence(FenceConfig{
		NodeID: "self", Leader: answer(""), Keeper: answer, Leases: leases,
		Attached: func() []string { return []string{"db", "web"} }, Now: func() lease.Time { return f.now },
	})
	return f
}

// after lets time pass, and then asks everybody once.
func (f *fenceTest) after(d time.Duration) {
	f.now += lease.Time(d)
	questions, _ := f.questions()
	for node, q := range questions {
		f.ask(f.t.Context(), node, q)
	}
}

func (f *fenceTest) want(fenced bool, when string) {
	f.t.Helper()
	if got := f.Fenced("db"); got != fenced || f.Fenced("web") {
		f.t.Fatalf("%s: the database is fenced: %t, want %t; the task without volumes: %t",
			when, got, fenced, f.Fenced("web"))
	}
}

// holding returns assignments in which this node holds a set with a failover, after a change of them.
func holding(change func(a *state.Assignments, s *state.VolumeSet)) state.Assignments {
	db := state.AssignedTask{Task: state.Task{ID: "db", Slot: 1, DesiredState: swarm.TaskStateRunning}}
	db.Spec.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data-{{.Task.Slot}}", Target: "/data"}},
	}
	s := state.VolumeSet{
		ID: "s", Volumes: []string{"data-1"}, Holder: "self", Epoch: 1, Keepers: []string{"a", "b"}, Terms: 7,
		Policy: state.CopyPolicy{Copies: 2, Every: time.Minute, Failover: testWait},
		Obeyed: state.Lease{Wait: testWait, Keepers: []string{"a", "b"}},
	}
	a := state.Assignments{
		Nodes: map[string]state.AssignedNode{"self": {}},
		Tasks: map[string]state.AssignedTask{"db": db, "web": {Task: state.Task{ID: "web"}}},
	}
	if change != nil {
		change(&a, &s)
	}
	if s.ID != "" {
		a.VolumeSets = map[string]state.VolumeSet{s.ID: s}
	}
	return a
}

func TestFenceFollowsThePromises(t *testing.T) {
	f := newFenceTest(t, nil)
	f.Assign(holding(nil))
	f.want(true, "after a restart")
	for _, c := range []struct {
		silent []string
		fenced bool
	}{{nil, false}, {[]string{""}, false}, {[]string{"a", "b"}, false}, {[]string{"", "b"}, true}, {nil, false}} {
		f.silent = c.silent
		for range 6 {
			f.after(testWait / 5)
		}
		f.want(c.fenced, fmt.Sprintf("long without %q", c.silent))
	}
	f.now += lease.Time(testWait)
	f.want(true, "when a stopped agent continues, before anything else has run")
	f.slow = testWait
	f.after(0)
	f.want(true, "after answers that took the whole wait")
}

func TestFenceAndAssignments(t *testing.T) {
	stopDB := func(a *state.Assignments) {
		db := a.Tasks["db"]
		db.Task.DesiredState = swarm.TaskStateShutdown
		a.Tasks["db"] = db
	}
	for name, c := range map[string]struct {
		change func(*state.Assignments, *state.VolumeSet)
		// now and later: at once, and after the wait without an answer.
		now, later bool
	}{
		"no change": {nil, false, true},
		"no failover any more": {
			func(_ *state.Assignments, s *state.VolumeSet) { s.Policy.Failover = 0 }, false, false,
		},
		"a longer wait": {
			func(_ *state.Assignments, s *state.VolumeSet) { s.Policy.Failover *= 2 }, false, false,
		},
		"a failover by hand": {func(_ *state.Assignments, s *state.VolumeSet) {
			s.Policy.Failover, s.Change = 0, &state.HolderChange{Kind: state.ChangeFailover}
		}, true, true},
		"a failover by hand, with a lease": {func(_ *state.Assignments, s *state.VolumeSet) {
			s.Change = &state.HolderChange{Kind: state.ChangeFailover, ByHand: true}
		}, true, true},
		"a failover that the leader may drop": {func(_ *state.Assignments, s *state.VolumeSet) {
			s.Change = &state.HolderChange{Kind: state.ChangeFailover}
		}, false, true},
		"replaced": {func(_ *state.Assignments, s *state.VolumeSet) {
			s.Holder, s.Epoch, s.Former = "a", 2, []state.FormerHolder{{Node: "self", Fork: true}}
		}, true, true},
		"holder again": {func(_ *state.Assignments, s *state.VolumeSet) { s.Epoch = 3 }, true, true},
		"the set is gone, the task stops": {
			func(a *state.Assignments, s *state.VolumeSet) { s.ID = ""; stopDB(a) }, false, true,
		},
		"the node was removed": {
			func(a *state.Assignments, s *state.VolumeSet) { *a, s.ID = state.Assignments{}, "" }, false, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFenceTest(t, nil)
			f.Assign(holding(nil))
			f.after(0)
			f.Assign(holding(c.change))
			f.want(c.now, "at once")
			f.now += lease.Time(testWait)
			f.want(c.later, "after the wait")
		})
	}
}

// A task that mounts volumes of several sets needs the lease of each.
func TestTaskOfSeveralSets(t *testing.T) {
	a := holding(nil)
	db := a.Tasks["db"].Spec.ContainerSpec
	for i := range 20 { // they are in a map
		s := a.VolumeSets["s"]
		s.ID, s.Volumes, s.Policy.Failover = fmt.Sprint("s", i), []string{fmt.Sprint("v", i)}, time.Hour
		a.VolumeSets[s.ID] = s
		db.Mounts = append(db.Mounts, mount.Mount{Type: mount.TypeVolume, Source: s.Volumes[0], Target: "/" + s.ID})
	}
	f := newFenceTest(t, nil)
	f.Assign(a)
	f.after(0)
	f.want(false, "with all leases")
	f.now += lease.Time(testWait)
	f.want(true, "after the shortest wait")
}

// Asking for a failover does not interrupt a running task, and counts only after the leader has promised.
func TestFailoverIsSwitchedOn(t *testing.T) {
	on := holding(func(_ *state.Assignments, s *state.VolumeSet) { s.Obeyed = state.Lease{} })
	f := newFenceTest(t, nil)
	f.Assign(holding(func(_ *state.Assignments, s *state.VolumeSet) { s.ID = "" }))
	f.Assign(on)
	f.want(false, "before any answer")
	f.silent = []string{""}
	f.after(time.Second)
	if f.obeys("s") != 0 {
		t.Error("it obeys without a promise of the leader")
	}
	f.silent = nil
	f.after(time.Second)
	if f.obeys("s") != 7 {
		t.Errorf("it obeys the terms %d, want 7", f.obeys("s"))
	}

	f = newFenceTest(t, nil)
	f.Assign(on)
	f.want(true, "with the same assignments from disk")
}

func TestNextAgentInheritsTheLease(t *testing.T) {
	old := newFenceTest(t, nil)
	old.Assign(holding(nil))
	old.after(0)
	f := newFenceTest(t, old.Leases())
	f.Assign(holding(nil))
	f.want(false, "before it has asked")
	f.now += lease.Time(testWait)
	f.want(true, "after the wait")
}

// A leader that does not answer keeps no keeper from being asked.
func TestRunAsksAllAtOnce(t *testing.T) {
	f := NewFence(FenceConfig{
		NodeID: "self", Now: lease.Now, Attached: func() []string { return nil },
		Leader: func(ctx context.Context, _ lease.Question) (lease.Answer, error) {
			<-ctx.Done()
			return lease.Answer{}, ctx.Err()
		},
		Keeper: func(string) Ask {
			return func(context.Context, lease.Question) (lease.Answer, error) {
				return lease.Answer{Promised: []string{"s", "another"}}, nil
			}
		},
	})
	defer start(t.Context(), f.Run)()
	f.Assign(holding(nil))
	polltest.Until(t, "a lease", func() bool { return !f.Fenced("db") })
}
