package leave

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// flushTime bounds the final snapshots and their copies.
	flushTime = 10 * time.Minute
	// releaseTime is how long the only manager waits for holders to learn that they need no lease.
	releaseTime = 5 * time.Second
)

// volumeSets is the part of volume.Node that a Leaver needs.
type volumeSets interface {
	Held() (copied []state.VolumeSet, moving []string)
	Stopping()
	Flush(ctx context.Context) error
}

// GuardsVolumes reports whether the node must stop in order to protect volumes: it holds volumes that are replicated or
// moving, or it is the only manager of a swarm in which a volume has automatic failover.
func (l *Leaver) GuardsVolumes() bool {
	c := l.Cluster()
	copied, moving := l.Sets.Held()
	if len(copied)+len(moving) > 0 {
		return true
	}
	onlyManager := c != nil && len(c.Members()) == 1
	failsOver := func(s *state.VolumeSet) bool { return s.Policy.Failover > 0 }
	return onlyManager && slices.ContainsFunc(c.Store().View().VolumeSets(), failsOver)
}

// awaitMoves waits while volumes are moving away from this node, as after a drain. Without a leader they never arrive.
func (l *Leaver) awaitMoves(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for heard := time.Now(); time.Since(heard) < silentTime; {
		_, moving := l.Sets.Held()
		if len(moving) == 0 {
			return
		}
		if l.Connected() {
			heard = time.Now()
		}
		l.waitsFor.Store(fmt.Sprintf("volume %s to move; `meshswarm volume move --cancel %s` ends that",
			strings.Join(moving, ", "), moving[0]))
		if ctxtime.Sleep(ctx, pollEvery) != nil {
			return
		}
	}
}

// releaseHolders waits, on the only manager, until the leader has suspended all failovers and the holders of the
// volumes know it. Otherwise their leases would expire while this node is down, and they would fence their tasks.
func (l *Leaver) releaseHolders(ctx context.Context) {
	c := l.Cluster()
	if c == nil || len(c.Members()) != 1 || len(c.Store().View().VolumeSets()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	for {
		v := c.Store().View()
		if !slices.ContainsFunc(v.VolumeSets(), func(s *state.VolumeSet) bool {
			return s.Policy.Failover > 0 && s.Change == nil && v.Node(s.Holder).Answers()
		}) {
			_ = l.InEffect(ctx, v.Index()) // a holder that has not heard of it stays fenced, which is safe
			return
		}
		if ctxtime.Sleep(ctx, pollEvery) != nil {
			return
		}
	}
}

// flush sends the final snapshots of the replicated volumes. The tasks must have stopped.
func (l *Leaver) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	if copied, _ := l.Sets.Held(); len(copied) > 0 {
		l.waitsFor.Store("the final snapshots of its volumes to be copied")
	}
	err := l.Sets.Flush(ctx)
	if err == nil {
		return nil
	}
	l.Settings.Logger.Warn("the node stops, and copies lack its last writes", "err", err)
	return fmt.Errorf("%w: %w. The volumes on this node are whole: start it again to use them", control.ErrUnsent, err)
}
