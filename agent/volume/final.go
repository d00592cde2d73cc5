package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

// A snapshot is final if no task writes after it has begun. The holder takes one whenever a set's last writer has
// ended, whatever the reason: a service was scaled to 0 or removed, or the node stops.

const (
	// flushLook is how often Flush checks whether the copies are complete.
	flushLook = 20 * time.Millisecond
	// flushPatience is how long Flush waits for a set to get its lease or end a change, and for the leader to accept
	// the last report.
	flushPatience = 5 * time.Second
)

// lull identifies a period in which no task writes to a set. Later ones have higher numbers.
type lull uint64

const (
	// writing means that a task can write, so there is no lull.
	writing lull = iota
	// noWriterYet lasts from the node's start, or the set's arrival, until its first writer.
	noWriterYet
	// nodeStopped follows the end of all tasks of a node that stops.
	nodeStopped = ^lull(0)
)

// lulls tracks the current lull of each set that the node holds.
type lulls struct {
	bySet map[string]lull
	count lull
	// past has the last lull of each set that a writer has ended.
	past map[string]pastLull
	// stopping and stopped are set by Node.Stopping and Node.Flush.
	stopping, stopped bool
}

// pastLull is a lull, and when the next writer was assigned.
type pastLull struct {
	lull  lull
	ended time.Time
}

// assign updates the lulls from new assignments. A set whose last writer has ended begins a new lull.
func (l *lulls) assign(a state.Assignments, self string) {
	next, past := map[string]lull{}, map[string]pastLull{}
	for id, s := range a.VolumeSets {
		switch was, held := l.bySet[id]; {
		case s.Holder != self:
		case hasWriter(&s, a, self):
			next[id], past[id] = writing, l.past[id]
			if was != writing {
				past[id] = pastLull{was, time.Now()}
			}
		case !held:
			next[id] = noWriterYet
		case was == writing:
			l.count++
			next[id] = noWriterYet + l.count
		default:
			next[id] = was
		}
	}
	l.bySet, l.past = next, past
}

// hasWriter reports whether a task that has not ended can write to a volume of a set.
func hasWriter(s *state.VolumeSet, a state.Assignments, self string) bool {
	return slices.ContainsFunc(tasksOf(s, a, self), func(t state.AssignedTask) bool {
		writable := slices.DeleteFunc(slices.Clone(t.Spec.ContainerSpec.Mounts),
			func(m mount.Mount) bool { return m.ReadOnly })
		t.Spec.ContainerSpec = &swarm.ContainerSpec{Mounts: writable}
		return !state.Terminal(t.Task.Status.State) && mounts(t, s, a.Nodes[self].Hostname)
	})
}

// lull returns the set's present lull, and whether the node is stopping.
func (s *set) lull() (_ lull, stopping bool) {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()
	if s.n.lulls.stopped {
		return nodeStopped, true
	}
	return s.n.lulls.bySet[s.id], s.n.lulls.stopping
}

// outcome is the result of the last attempt to take or send a snapshot.
type outcome struct {
	snapshot string
	err      error
}

// taken is the holder's last attempt at a snapshot, with the epoch and the lull in which it began.
type taken struct {
	outcome
	epoch uint64
	lull  lull
}

// final returns the attempt at a snapshot in the present lull, if there has been one.
func (s *set) final(v *state.VolumeSet) (_ outcome, tried bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finalLocked(v)
}

func (s *set) finalLocked(v *state.VolumeSet) (_ outcome, tried bool) {
	if now, _ := s.lull(); now != writing && s.taken.lull == now && s.taken.epoch == v.Epoch {
		return s.taken.outcome, true
	}
	return outcome{}, false
}

// noteFinalLocked writes the final snapshot, and whether the node is stopping, into the holder's status.
func (s *set) noteFinalLocked(v *state.VolumeSet, status *state.HolderStatus) {
	final, _ := s.finalLocked(v)
	_, status.Stopping = s.lull()
	status.Final = final.snapshot
}

// awaitTurn returns nil when the next snapshot is due: after wait, on request, or as soon as the writers have ended. No
// scheduled snapshot follows the final one of a node that stops, or of services that are gone, so that all places end
// up with the same snapshot. last is when the previous attempt began.
func (s *set) awaitTurn(ctx context.Context, v *state.VolumeSet, wait time.Duration, last time.Time) error {
	databases := databaseWatch{set: s, tried: last}
	onTime, settled := time.After(wait), time.After(startTime)
	for {
		current, changed := s.view()
		walChanged := s.wal.changes()
		now, _ := s.lull()
		final, tried := s.final(v)
		hasStarted, starting := databases.check(ctx, current)
		var unwritten <-chan time.Time
		switch {
		case now != nodeStopped && s.request().ID != "":
			return nil
		case now == writing && (hasStarted || s.wal.needsSnapshot(current)):
			return nil
		case now == noWriterYet && !tried && len(v.Users) > 0:
			unwritten = settled // tasks are probably about to start
		case now != writing && !tried:
			return nil
		case final.snapshot != "" && (now == nodeStopped || len(v.Users) == 0):
			onTime = nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-onTime:
			if !s.wal.replacesSnapshot(current) {
				return nil
			}
			onTime = time.After(walEvery)
		case <-walChanged:
		case <-starting:
		case <-unwritten:
			return nil
		case <-changed:
		}
	}
}

// Held returns the sets with copies that this node holds, and the names of the volumes that are moving away from it.
func (n *Node) Held() (copied []state.VolumeSet, moving []string) {
	a, _ := n.assignments()
	for _, s := range a.VolumeSets {
		if s.Holder == n.cfg.NodeID && s.Policy.Active() {
			copied = append(copied, s)
		}
		if s.Holder == n.cfg.NodeID && s.Change != nil && s.Change.Kind == state.ChangeMove {
			moving = append(moving, s.Volumes...)
		}
	}
	slices.SortFunc(copied, func(a, b state.VolumeSet) int { return strings.Compare(a.Name(), b.Name()) })
	slices.Sort(moving)
	return copied, moving
}

// Stopping tells the leader that this node is about to shut down cleanly. From then on, no automatic failover uses a
// snapshot older than the one that Flush takes.
func (n *Node) Stopping() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lulls.stopping = true
	n.notifyLocked()
	wakeup.Send(n.contacts.dirty)
}

// Flush takes the final snapshots and sends them. Call it when all tasks have stopped for good. It tries each place
// once. Its error is for users, and names the volumes whose last writes a place lacks.
func (n *Node) Flush(ctx context.Context) error {
	n.mu.Lock()
	n.lulls.stopping, n.lulls.stopped = true, true
	n.notifyLocked()
	n.mu.Unlock()
	var lacks []string
	copied, _ := n.Held()
	var keepers []string
	for _, v := range copied {
		keepers = append(keepers, v.Keepers...)
	}
	watch := &keeperWatch{missed: map[string]int{}}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, id := range slices.Compact(slices.Sorted(slices.Values(keepers))) {
		watching.Go(func() { watch.run(ctx, n, id) })
	}
	for _, v := range copied {
		n.mu.Lock()
		s := n.sets[v.ID]
		n.mu.Unlock()
		why := "its work has not begun"
		if s != nil {
			why = s.flush(ctx, watch)
		}
		if why != "" {
			lacks = append(lacks, "volume "+v.Name()+": "+why)
		}
	}
	if len(lacks) > 0 {
		return errors.New(strings.Join(lacks, "; "))
	}
	return nil
}

// flush waits until each place has the final snapshot or has failed to get it, and returns why one lacks it, or "".
func (s *set) flush(ctx context.Context, watch *keeperWatch) string {
	v, _ := s.view()
	why, pending := s.unsent(v, watch)
	able := time.Now()
	for pending {
		if v.Open() && s.n.Fence.serves(s.id) {
			able = time.Now()
		} else if time.Since(able) > flushPatience {
			return "it is changing nodes, or this node has no lease for it"
		}
		if err := ctxtime.Sleep(ctx, flushLook); err != nil {
			return err.Error()
		}
		v, _ = s.view()
		why, pending = s.unsent(v, watch)
	}
	// A failover needs the leader to know the final snapshot.
	s.tellKeepers(ctx, v, watch)
	began := time.Now()
	for v.Policy.Failover > 0 && !s.reported() && time.Since(began) < flushPatience {
		if ctxtime.Sleep(ctx, flushLook) != nil {
			break
		}
	}
	return why
}

// unsent returns why places lack the final snapshot, or "". pending is set while an attempt is due or under way.
func (s *set) unsent(v *state.VolumeSet, watch *keeperWatch) (why string, pending bool) {
	if v.Holder != s.n.cfg.NodeID || !v.Policy.Active() {
		return "", false
	}
	final, tried := s.final(v)
	if !tried || final.err != nil {
		return errorText(final.err), !tried
	}
	var lacks []string
	for _, place := range v.Places() {
		s.mu.Lock()
		sent := s.sent[place]
		s.mu.Unlock()
		switch {
		case sent.snapshot == final.snapshot && sent.err == nil:
		case s.n.isKeeperDown(place):
			lacks = append(lacks, s.n.name(place)+" is down")
		case sent.snapshot == final.snapshot:
			lacks = append(lacks, fmt.Sprintf("copy to %s: %v", s.n.name(place), sent.err))
		case watch.silent(place):
			lacks = append(lacks, s.n.name(place)+" does not answer")
		default:
			pending = true
		}
	}
	return strings.Join(lacks, ", "), pending
}
