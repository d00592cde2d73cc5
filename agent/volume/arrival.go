package volume

import (
	"context"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// awaitStart delays a new holder's first snapshot, which reads every file, until its tasks have started. It waits at
// most startTime or one interval, because the only copy may be on the machine that is being replaced.
func (s *set) awaitStart(ctx context.Context, v *state.VolumeSet) {
	isStarting := func(t state.AssignedTask) bool {
		return isLive(t) && s.n.cfg.RunningSince(t.Task.ID).IsZero()
	}
	began := time.Now()
	for time.Since(began) < min(v.Policy.Every, startTime) && s.request().ID == "" {
		now, _ := s.lull()
		isUnassigned := now == noWriterYet && len(v.Users) > 0
		hasStartingTask := now == writing && slices.ContainsFunc(s.tasks(v), isStarting)
		if !isUnassigned && !hasStartingTask {
			return
		}
		if ctxtime.Sleep(ctx, min(lookEvery, v.Policy.Every)) != nil {
			return
		}
	}
}
