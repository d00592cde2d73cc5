package volume

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// A holder asks for promises five times in the shortest wait, but at least every maxAskPause, so that its lease
	// outlasts a change to the shortest wait that a label can set. Without a lease it asks every minAskPause.
	minAskPause, maxAskPause = 500 * time.Millisecond, 3 * time.Second
	askTimeout               = 4 * time.Second
)

// Ask puts a question to the leader, or to a keeper.
type Ask func(ctx context.Context, q lease.Question) (lease.Answer, error)

// FenceConfig is what a Fence needs. NewFence calls none of its functions.
type FenceConfig struct {
	NodeID string
	Leader Ask
	Keeper func(nodeID string) Ask
	// Attached returns the IDs of the tasks that are attached to the data plane.
	Attached func() []string
	// Leases are taken over from the previous agent in an upgrade (Fence.Leases).
	Leases map[string]lease.Lease
	// Now is the clock: lease.Now, except in tests.
	Now func() lease.Time
}

// Fence keeps the leases of the sets that this node holds, and says which tasks may pass packets. Its methods are safe
// for concurrent use.
type Fence struct {
	cfg  FenceConfig
	wake chan struct{} // capacity 1: there is a new lease to ask for, or one with new terms
	// until maps a task's ID to the time at which its links are cut. It omits tasks that depend on no lease.
	until atomic.Pointer[map[string]lease.Time]

	mu       sync.Mutex
	assigned state.Assignments
	users    map[string][]state.AssignedTask // by the set's ID
	leases   map[string]*held                // likewise
}

// held is the lease of one set.
type held struct {
	lease.Lease
	// backed is set once the leader has promised this process something.
	backed bool
}

// NewFence returns a Fence without assignments.
func NewFence(c FenceConfig) *Fence {
	f := &Fence{cfg: c, wake: make(chan struct{}, 1), leases: map[string]*held{}}
	for id, l := range c.Leases {
		f.leases[id] = &held{Lease: l}
	}
	f.until.Store(&map[string]lease.Time{})
	return f
}

// Fenced reports whether a task's links are cut at this moment. It is fast enough for each packet.
func (f *Fence) Fenced(taskID string) bool {
	until, ok := (*f.until.Load())[taskID]
	return ok && f.cfg.Now() >= until
}

// Assign takes new assignments. It has to be called before their tasks are attached.
func (f *Fence) Assign(a state.Assignments) {
	attached := f.cfg.Attached()
	f.mu.Lock()
	defer f.mu.Unlock()
	leases, users := map[string]*held{}, map[string][]state.AssignedTask{}
	for id, s := range a.VolumeSets {
		users[id] = tasksOf(&s, a, f.cfg.NodeID)
		if s.Holder != f.cfg.NodeID || s.Policy.Failover == 0 {
			continue
		}
		leases[id] = f.leases[id]
		if leases[id] != nil && leases[id].Epoch == s.Epoch {
			if s.Terms != f.assigned.VolumeSets[id].Terms {
				wakeup.Send(f.wake)
			}
			continue
		}
		leases[id] = &held{Epoch: s.Epoch}
		if len(f.assigned.Nodes) > 0 && s.Obeyed.Wait == 0 {
			// Failover has just been enabled. None can happen until this node reports that it obeys the terms, which it
			// does only after a real promise. So the lease starts now, and the tasks are not interrupted. That does not
			// apply to the first assignments, which may be stale ones from disk.
			leases[id].Leader = f.cfg.Now()
		}
		wakeup.Send(f.wake)
	}
	f.assigned, f.users, f.leases = a, users, leases
	// A task that has to stop stays fenced, even if its set or its assignment has ended.
	until := maps.Clone(*f.until.Load())
	maps.DeleteFunc(until, func(id string, _ lease.Time) bool {
		if t, isAssigned := a.Tasks[id]; isAssigned {
			return !stops(t)
		}
		return !slices.Contains(attached, id)
	})
	f.publishLocked(until)
}

// publishLocked updates until with the end of each task's earliest lease, and makes it the map that Fenced reads.
func (f *Fence) publishLocked(until map[string]lease.Time) {
	ends := map[string]lease.Time{} // a task may mount volumes of several sets
	for id, tasks := range f.users {
		end := f.endLocked(id)
		for _, t := range tasks {
			earliest, ok := ends[t.Task.ID]
			if !ok {
				earliest = lease.Forever
			}
			if end < earliest {
				ends[t.Task.ID] = end
			}
		}
	}
	maps.Copy(until, ends)
	f.until.Store(&until)
}

// endLocked returns when this node's tasks have to stop serving from the volumes of a set.
func (f *Fence) endLocked(id string) lease.Time {
	s, l := f.assigned.VolumeSets[id], f.leases[id]
	former := s.FormerOn(f.cfg.NodeID)
	replaced := s.Holder == f.cfg.NodeID && !s.Renewable(s.Holder, s.Epoch)
	switch {
	case s.InPlace:
	case former != nil && former.Fork:
		return 0
	case replaced && (l == nil || s.Change.ByHand):
		return 0
	case l != nil: // also in a failover that the leader has begun: it is dropped when the holder is heard again
		return l.Until(s.Policy.Failover, s.Keepers)
	}
	return lease.Forever
}

// serves reports whether this node's tasks may serve from the volumes of a set.
func (f *Fence) serves(id string) bool { return f.left(id) > 0 }

// left returns for how much longer they may, unless the lease is renewed.
func (f *Fence) left(id string) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Duration(f.endLocked(id) - f.cfg.Now())
}

// obeys returns the number of the terms (the keepers and the wait) that the holder may report as obeyed. It is zero
// while the set has a lease for which the leader has not yet given this process a promise.
func (f *Fence) obeys(id string) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.leases[id]; l != nil && !l.backed {
		return 0
	}
	return f.assigned.VolumeSets[id].Terms
}

// Leases returns the leases by the IDs of their sets, for the next agent.
func (f *Fence) Leases() map[string]lease.Lease {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]lease.Lease{}
	for id, l := range f.leases {
		out[id] = lease.Lease{Epoch: l.Epoch, Leader: l.Leader, Keepers: maps.Clone(l.Keepers)}
	}
	return out
}

// Run renews the leases until ctx ends. In an upgrade it has to run for as long as the data plane does.
func (f *Fence) Run(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	for {
		questions, pause := f.questions()
		for keeper, q := range questions {
			asking.Go(func() { f.ask(ctx, keeper, q) })
		}
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
		case <-time.After(pause):
		}
	}
}

// questions returns what to ask each keeper, and the leader under "", and the time until the next round.
func (f *Fence) questions() (map[string]lease.Question, time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	questions, pause := map[string]lease.Question{}, maxAskPause
	for id, s := range f.assigned.VolumeSets {
		l := f.leases[id]
		if l == nil {
			continue
		}
		pause = min(pause, s.Policy.Failover/5)
		if !l.backed || f.endLocked(id) <= f.cfg.Now()+lease.Time(2*pause) {
			pause = minAskPause
		}
		for _, node := range append([]string{""}, s.Keepers...) {
			if questions[node].Epochs == nil {
				questions[node] = lease.Question{Epochs: map[string]uint64{}}
			}
			questions[node].Epochs[id] = l.Epoch
		}
	}
	return questions, pause
}

// ask requests promises from a keeper, or from the leader if keeper is "", and extends the leases. It ignores errors:
// what is reported is a lease that runs out.
func (f *Fence) ask(ctx context.Context, keeper string, q lease.Question) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	ask := f.cfg.Leader
	if keeper != "" {
		ask = f.cfg.Keeper(keeper)
	}
	asked := f.cfg.Now()
	answer, err := ask(ctx, q)
	if err != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range answer.Promised {
		switch l := f.leases[id]; {
		case l == nil || l.Epoch != q.Epochs[id]:
		case keeper == "":
			l.Leader = max(l.Leader, asked)
			l.backed = true
		case l.Keepers == nil:
			l.Keepers = map[string]lease.Time{keeper: asked}
		default:
			l.Keepers[keeper] = max(l.Keepers[keeper], asked)
		}
	}
	f.publishLocked(maps.Clone(*f.until.Load()))
}

// tasksOf returns the node's tasks that mount a volume of a set.
func tasksOf(s *state.VolumeSet, a state.Assignments, self string) (tasks []state.AssignedTask) {
	for _, t := range a.Tasks {
		if mounts(t, s, a.Nodes[self].Hostname) {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

// mounts reports whether a task mounts a volume of a set.
func mounts(t state.AssignedTask, s *state.VolumeSet, hostname string) bool {
	if (s.BackupOnly && s.MovesWith(&t.Task)) || len(s.KeptOf(&t.Task)) > 0 {
		return true
	}
	if s.UsedBy(&t.Task) && slices.ContainsFunc(s.Volumes, state.IsKept) { // no spec names those
		return true
	}
	node := swarm.NodeDescription{Hostname: hostname}
	keepsUnnamed := s.UsedBy(&t.Task) && slices.ContainsFunc(s.Volumes, state.IsKept)
	if keepsUnnamed || mountsPath(t, s, node) {
		return true
	}
	names := state.TaskVolumes(&t.Task, t.Spec.ContainerSpec, t.ServiceLabels, node)
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(s.Volumes, name) })
}

// isLive reports whether a task has neither ended nor been ordered to stop.
func isLive(t state.AssignedTask) bool { return !stops(t) && !state.Terminal(t.Task.Status.State) }

// stops reports whether a task was ordered to stop.
func stops(t state.AssignedTask) bool {
	return state.Rank(t.Task.DesiredState) >= state.Rank(swarm.TaskStateShutdown)
}
