package control

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// discardLook is the time between two passes of RunDiscards. Every slowPasses, it also repeats what has failed, and
	// looks for unchanged volumes.
	discardLook = time.Second
	slowPasses  = 15
	// maxExamined limits the leftovers of one node in a pass, for each of which it lists all its volumes.
	maxExamined = 50
	// discardTimeout limits the deletion of one volume. The node may go on with it, and is asked again.
	discardTimeout  = 2 * time.Minute
	maxDiscardError = 300
)

// RunDiscards has the nodes delete the volumes of removed stacks until ctx ends: those that a user has removed
// (state.Discard), and those that have only the files of a project. The leader runs it for its term.
func (b *Backend) RunDiscards(ctx context.Context, log *slog.Logger) {
	d := discarder{Backend: b, log: log}
	for pass := 1; ctxtime.Sleep(ctx, ctxtime.UntilAligned(discardLook)) == nil; pass++ {
		if c, ok := b.Node.Cluster(); ok {
			d.pass(ctx, c, pass%slowPasses == 0)
		}
	}
}

// discarder is the state of RunDiscards.
type discarder struct {
	*Backend
	log *slog.Logger
	// examined is the set of leftovers whose nodes have decided about them. A new leader asks again.
	examined  sync.Map
	leftovers state.Derived[[]leftover]
}

// leftover is a volume of a stack that has been removed without its volumes.
type leftover struct{ nodeID, name, stack, id string }

func (d *discarder) pass(ctx context.Context, c Cluster, isSlow bool) {
	v := c.Store().View()
	var due map[string][]leftover
	if isSlow {
		due = d.unexamined(d.leftovers.Get(v, leftovers))
	}
	var asking errgroup.Group
	asking.SetLimit(maxQueries)
	for _, n := range v.Nodes() {
		if n.Status.State != swarm.NodeStateReady || len(n.Discards)+len(due[n.ID]) == 0 {
			continue
		}
		asking.Go(func() error {
			for _, x := range n.Discards {
				if x.Done || (x.Err != "" && !isSlow) {
					continue
				}
				if err := d.discard(ctx, c, n.ID, x); err != nil && ctx.Err() == nil {
					d.log.Warn("record the removal of a volume", "node", n.ID, "volume", x.Name, "err", err)
				}
			}
			for _, l := range due[n.ID][:min(len(due[n.ID]), maxExamined)] {
				d.examine(ctx, c, l)
			}
			return nil
		})
	}
	_ = asking.Wait() // the errors are logged
}

// unexamined returns the leftovers that their nodes have yet to look at, by node, and forgets those that have ended.
func (d *discarder) unexamined(all []leftover) map[string][]leftover {
	due, exists := map[string][]leftover{}, map[any]bool{}
	for _, l := range all {
		exists[l] = true
		if _, done := d.examined.Load(l); !done {
			due[l.nodeID] = append(due[l.nodeID], l)
		}
	}
	for l := range d.examined.Range {
		if !exists[l] {
			d.examined.Delete(l)
		}
	}
	return due
}

// examine asks a node to delete a leftover if it has only the files of a project.
func (d *discarder) examine(ctx context.Context, c Cluster, l leftover) {
	req := state.VolumeRequest{Do: state.VolumesDropUnchanged, Name: l.name, Stack: l.stack, ID: l.id}
	answer, err := askToDelete(ctx, c, l.nodeID, req)
	if err != nil && ctx.Err() == nil {
		d.log.Warn("a removed stack's volume stays, although it may be unchanged", "node", l.nodeID, "volume", l.name,
			"err", err)
	}
	if len(answer.Users) == 0 {
		d.examined.Store(l, true)
	}
}

func askToDelete(ctx context.Context, c Cluster, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, discardTimeout)
	defer cancel()
	return c.Volumes(ctx, nodeID, req)
}

// discard asks a node to delete a volume, and stores the outcome.
func (b *Backend) discard(ctx context.Context, c Cluster, nodeID string, d state.Discard) error {
	req := state.VolumeRequest{Do: state.VolumesDiscard, Name: d.Name, Stack: d.Stack, ID: d.ID}
	answer, err := askToDelete(ctx, c, nodeID, req)
	next := d
	next.Done, next.Err = err == nil && len(answer.Users) == 0, ""
	if err != nil {
		next.Err = reason.Clip(err.Error(), maxDiscardError)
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

// leftovers returns the named volumes of removed stacks that no service mounts, and that have no snapshots.
func leftovers(v state.View) (found []leftover) {
	alive := map[string]bool{"": true}
	for _, s := range v.Services() {
		alive[s.Spec.Labels[state.LabelStack]] = true
	}
	mounters := sync.OnceValue(func() scope.Mounters { return scope.NewMounters(v) })
	for _, n := range v.Nodes() {
		for _, x := range n.Volumes {
			if alive[x.Stack] || state.IsKept(x.Name) || slices.Contains(n.External, x.Name) {
				continue
			}
			hasSet := v.VolumeSetOf(x.Name) != nil || v.VolumeSetOn(n.ID, x.Name) != nil
			if !hasSet && len(mounters().Of(x)) == 0 {
				found = append(found, leftover{n.ID, x.Name, x.Stack, x.ID})
			}
		}
	}
	return found
}

// Discards returns the volumes that nodes have yet to delete.
func Discards(v state.View) (all []api.NodeDiscard) {
	for _, n := range v.Nodes() {
		for _, d := range n.Discards {
			if !d.Done {
				all = append(all, api.NodeDiscard{NodeID: n.ID, Name: d.Name, Err: d.Err})
			}
		}
	}
	return all
}
