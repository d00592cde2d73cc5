package control

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/internal/control/scope"
	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackvolume"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// discardLook is the time between two passes of RunDiscards. Every slowPasses, it also repeats what has failed, and
	// looks for unchanged volumes.
	discardLook = time.Second
	slowPasses  = 15
	// discardTimeout limits the deletion of one volume. The node may go on with it, and is asked again.
	discardTimeout  = 2 * time.Minute
	maxDiscardError = 300
)

// RunDiscards has the nodes delete the volumes of removed stacks whenever this node leads, until ctx ends: those that a
// user has removed (state.Discard), and those that have only the files of a project.
func (b *Backend) RunDiscards(ctx context.Context, log *slog.Logger) {
	for pass := 1; ctxtime.Sleep(ctx, discardLook) == nil; pass++ {
		if c, ok := b.Node.Cluster(); ok && c.IsLeader() {
			b.discardPass(ctx, c, log, pass%slowPasses == 0)
		}
	}
}

func (b *Backend) discardPass(ctx context.Context, c Cluster, log *slog.Logger, isSlow bool) {
	v := c.Store().View()
	var unchanged map[string][]state.Volume
	if isSlow {
		unchanged = unchangedLeftovers(v)
	}
	var asking errgroup.Group
	asking.SetLimit(maxQueries)
	for _, n := range v.Nodes() {
		if n.Status.State != swarm.NodeStateReady || len(n.Discards)+len(unchanged[n.ID]) == 0 {
			continue
		}
		asking.Go(func() error {
			for _, d := range n.Discards {
				if d.Done || (d.Err != "" && !isSlow) {
					continue
				}
				if err := b.discard(ctx, c, n.ID, d); err != nil && ctx.Err() == nil {
					log.Warn("record the removal of a volume", "node", n.ID, "volume", d.Name, "err", err)
				}
			}
			for _, x := range unchanged[n.ID] {
				req := state.VolumeRequest{Do: stackvolume.DropUnchanged, Name: x.Name, Stack: x.Stack, ID: x.ID}
				if _, err := askToDelete(ctx, c, n.ID, req); err != nil && ctx.Err() == nil {
					log.Warn("remove an unchanged volume", "node", n.ID, "volume", x.Name, "err", err)
				}
			}
			return nil
		})
	}
	_ = asking.Wait() // the errors are logged
}

func askToDelete(ctx context.Context, c Cluster, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, discardTimeout)
	defer cancel()
	return c.Volumes(ctx, nodeID, req)
}

// discard asks a node to delete a volume, and stores the outcome.
func (b *Backend) discard(ctx context.Context, c Cluster, nodeID string, d state.Discard) error {
	req := state.VolumeRequest{Do: stackvolume.Discard, Name: d.Name, Stack: d.Stack, ID: d.ID}
	answer, err := askToDelete(ctx, c, nodeID, req)
	next := d
	next.Done, next.Err = err == nil && len(answer.Users) == 0, ""
	if err != nil {
		next.Err = state.Clip(err.Error(), maxDiscardError)
	}
	if next == d || ctx.Err() != nil {
		return nil
	}
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		n := v.Node(nodeID)
		if n == nil || !slices.Contains(n.Discards, d) {
			return nil, nil
		}
		n = n.Clone()
		n.Discards[slices.Index(n.Discards, d)] = next
		return []state.Op{updateOp(n)}, nil
	})
}

// unchangedLeftovers returns, by node, the volumes of removed stacks that no task has changed since they got the files
// of a project. A new deploy would create them again with the same files.
func unchangedLeftovers(v state.View) map[string][]state.Volume {
	alive := map[string]bool{"": true}
	for _, s := range v.Services() {
		alive[s.Spec.Labels[state.LabelStack]] = true
	}
	found := map[string][]state.Volume{}
	var mounters *scope.Mounters
	for _, n := range v.Nodes() {
		for _, x := range n.Volumes {
			if !x.Unchanged || alive[x.Stack] || state.IsKept(x.Name) || v.VolumeSetOf(x.Name) != nil {
				continue
			}
			if mounters == nil {
				mounters = new(scope.NewMounters(v))
			}
			if len(mounters.Of(x)) == 0 {
				found[n.ID] = append(found[n.ID], x)
			}
		}
	}
	return found
}

// Discards returns the volumes that nodes have yet to delete.
func Discards(v state.View) (all []ownapi.NodeDiscard) {
	for _, n := range v.Nodes() {
		for _, d := range n.Discards {
			if !d.Done {
				all = append(all, ownapi.NodeDiscard{NodeID: n.ID, Name: d.Name, Err: d.Err})
			}
		}
	}
	return all
}
