package volume

import (
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/raft/state"
)

// awaitStart lets the tasks on a new holder start before its first snapshot, which reads everything. It waits no longer
// than that, because the only copy may be on the machine that is being replaced.
func (s *set) awaitStart(ctx context.Context, v *state.VolumeSet) {
	isStarting := func(t state.AssignedTask) bool {
		return !stops(t) && !state.Terminal(t.Task.Status.State) && s.n.cfg.RunningSince(t.Task.ID).IsZero()
	}
	for began := time.Now(); time.Since(began) < min(v.Policy.Every, startTime) && s.request().ID == ""; {
		now, _ := s.lull()
		isUnassigned := now == noWriterYet && len(v.Users) > 0
		if !isUnassigned && (now != writing || !slices.ContainsFunc(s.tasks(v), isStarting)) {
			return
		}
		if ctxtime.Sleep(ctx, min(lookEvery, v.Policy.Every)) != nil {
			return
		}
	}
}
