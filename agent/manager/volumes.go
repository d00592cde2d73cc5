package manager

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

// volumeNames are volumes of the calling node.
type volumeNames struct {
	Names []string `json:"names"`
}

type volumeNeeds struct {
	Needs []state.VolumeNeed `json:"needs"`
}

// VolumeNeeds returns which of this node's volumes the swarm needs.
func (c Client) VolumeNeeds(ctx context.Context, names []string) (needs []state.VolumeNeed, _ error) {
	for some := range slices.Chunk(names, state.MaxVolumes) {
		var out volumeNeeds
		if err := c.call(ctx, rpc.PathVolumeNeeds, volumeNames{some}, &out); err != nil {
			return nil, err
		}
		needs = append(needs, out.Needs...)
	}
	return needs, nil
}

func (c *Cluster) serveVolumeNeeds(_ context.Context, node string, r *http.Request) (any, error) {
	var req volumeNames
	if err := rpc.ReadJSON(r, &req); err != nil {
		return nil, err
	}

	v := c.store.View()
	n := v.Node(node)
	if n == nil {
		return nil, state.ErrNotFound
	}
	if len(req.Names) > state.MaxVolumes {
		return nil, errors.New("too many volumes")
	}

	return volumeNeeds{state.NewUsage(v).VolumeNeeds(n, req.Names)}, nil
}

// VolumeRemoved tells the leader that a user has removed a volume on this node's socket.
func (c Client) VolumeRemoved(ctx context.Context, name string) error {
	return c.call(ctx, rpc.PathVolumeGone, volumeName{name}, &struct{}{})
}

type volumeName struct {
	Name string `json:"name"`
}

func (c *Cluster) serveVolumeRemoved(ctx context.Context, node string, r *http.Request) (any, error) {
	var req volumeName
	if err := rpc.ReadJSON(r, &req); err != nil {
		return nil, err
	}

	return struct{}{}, state.Transact(ctx, c.store, c.Propose, func(v state.View) (state.Batch, error) {
		return state.Batch{Ops: afterRemoval(v, node, req.Name), Time: time.Now()}, nil
	})
}

// afterRemoval returns the changes that let tasks start empty after a user has removed a node's volume. There are none
// if that would delete snapshots for which `meshswarm volume rm` needs --force: the tasks then wait for a decision.
func afterRemoval(v state.View, node, name string) []state.Op {
	s := v.VolumeSetOn(node, name)
	if s == nil {
		s = v.VolumeSetOf(name)
	}
	if s != nil && (s.Arriving || needsSnapshots(s)) {
		return nil
	}

	return sched.VolumePlanner(v, time.Now()).Removed(name, node)
}

// needsSnapshots reports whether a set's snapshots on nodes were asked for, or are its only ones.
func needsSnapshots(s *state.VolumeSet) bool {
	return s.HasSnapshots() && !s.HasSpareSnapshots()
}
