package imageupkeep

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// minPrefetchPause is the shortest time between two checks for updates.
const minPrefetchPause = 20 * time.Millisecond

// serviceUpdate is the update of a service to a version of its spec.
type serviceUpdate struct {
	serviceID string
	version   uint64
}

// PrefetchImages tells the nodes of a service to copy its new image as soon as an update begins, until ctx ends.
// Otherwise each node would begin only when the update reaches it.
func (u *Upkeep) PrefetchImages(ctx context.Context, store *state.Store) {
	var running sync.WaitGroup
	defer running.Wait()
	begun := map[serviceUpdate]context.CancelFunc{}
	for ctx.Err() == nil {
		v := store.View()
		start := time.Now()
		current := map[serviceUpdate]context.CancelFunc{}
		for _, s := range v.Services() {
			if !isUpdating(s) {
				continue
			}
			update := serviceUpdate{s.ID, s.SpecVersion}
			current[update] = begun[update]
			delete(begun, update)
			if current[update] == nil {
				fetching, cancel := context.WithCancel(ctx)
				current[update] = cancel
				running.Go(func() { u.prefetch(fetching, v, s) })
			}
		}
		for _, cancel := range begun {
			cancel()
		}
		begun = current
		_ = ctxtime.Sleep(ctx, max(minPrefetchPause, 20*time.Since(start))) // a large swarm changes all the time
		_ = store.WaitIndex(ctx, v.Index()+1)
	}
}

// isUpdating reports whether a service's tasks are being replaced, or will be after its pre_start hooks.
func isUpdating(s *state.Service) bool {
	inProgress := s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStateUpdating
	return !s.PendingDelete && (inProgress || s.PreStart != nil)
}

func (u *Upkeep) prefetch(ctx context.Context, v state.View, s *state.Service) {
	nodes := outdatedNodes(v, s)
	if len(nodes) == 0 {
		return
	}
	pullable := func(_ context.Context, name string) bool { return isPullable(v, name) }
	u.unpublished.Prefetch(ctx, imageOf(&s.Spec.TaskTemplate), nodes, pullable)
}

// outdatedNodes returns the nodes that still run an earlier image of a service, in the order of the service's update.
// It skips tasks whose placement has changed, because a node must not learn the ID of an image that it may not run.
func outdatedNodes(v state.View, s *state.Service) (nodeIDs []string) {
	next := &s.Spec.TaskTemplate
	tasks := slices.SortedFunc(slices.Values(v.TasksByService(s.ID)), func(a, b *state.Task) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.NodeID, b.NodeID))
	})
	for _, t := range tasks {
		old := v.Revision(s.ID, t.SpecVersion)
		runs := t.DesiredState == swarm.TaskStateRunning && t.Status.State == swarm.TaskStateRunning
		if !runs || old == nil || slices.Contains(nodeIDs, t.NodeID) {
			continue
		}
		if imageOf(&old.Spec) != imageOf(next) && reflect.DeepEqual(old.Spec.Placement, next.Placement) {
			nodeIDs = append(nodeIDs, t.NodeID)
		}
	}
	return nodeIDs
}
