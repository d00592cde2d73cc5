package manager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

// raftNode is what a manager needs of raft.
type raftNode interface {
	Propose(ctx context.Context, b state.Batch) (uint64, error)
	Verify(ctx context.Context) error
	Leader() (id, addr string)
	IsLeader() bool
	Serves() bool
	Members() []state.Member
	Timing() raft.Timing
	AddManager(ctx context.Context, id, addr string) error
	RemoveManager(ctx context.Context, id string) error
	TransferLeadership(ctx context.Context) error
}

// Cluster is the swarm as one manager sees and changes it: through raft, the store, and the sessions of the nodes. It
// serves the other managers on the control port, and the API (control.Cluster).
type Cluster struct {
	nodeID string
	store  *state.Store
	raft   raftNode
	nodes  nodeClient
	log    *slog.Logger
	leases leases

	mu sync.Mutex
	// moved are the addresses from which managers called, by node ID.
	moved map[string]movedManager
}

// routes registers what nodes and other managers ask of a manager.
func (c *Cluster) routes(s *rpc.Server, forwarded http.Handler) {
	s.Handle(rpc.PathQuorum, http.HandlerFunc(c.serveJoinRaft))
	s.Handle(rpc.PathLeader, http.HandlerFunc(c.serveLeader))
	s.Handle(rpc.PathQuorumLeave, http.HandlerFunc(c.serveLeaveRaft))
	s.Handle(rpc.PathRemoved, c.onLeader(c.serveRemoved))
	s.Handle(rpc.PathVolumeNeeds, c.onLeader(c.serveVolumeNeeds))
	s.Handle(rpc.PathVolumeGone, c.onLeader(c.serveVolumeRemoved))
	s.Handle(rpc.PathWithdraw, c.onLeader(c.serveWithdraw))
	s.Handle(rpc.PathLease, c.onLeader(c.serveLease))
	s.HandleStream(rpc.PathAPI, forwarded)
	c.attachRoutes(s)
}

// Addrs returns the control addresses of the managers in raft, this manager's own first.
func (c *Cluster) Addrs() []string {
	var out []string
	for _, x := range c.raft.Members() {
		if x.Addr == "" {
			continue
		}
		out = append(out, x.Addr)
		if x.ID == c.nodeID {
			out[0], out[len(out)-1] = out[len(out)-1], out[0]
		}
	}
	return out
}

// Store implements control.Cluster.
func (c *Cluster) Store() *state.Store { return c.store }

// Propose implements control.Cluster.
func (c *Cluster) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	return c.raft.Propose(ctx, b)
}

// Verify implements control.Cluster.
func (c *Cluster) Verify(ctx context.Context) error { return c.raft.Verify(ctx) }

// Leader implements control.Cluster.
func (c *Cluster) Leader() (id, addr string) { return c.raft.Leader() }

// IsLeader implements control.Cluster. A leader that has not caught up yet would answer with an old state of the swarm,
// and one that has not migrated it yet would misread it.
func (c *Cluster) IsLeader() bool { return c.raft.Serves() && !c.store.View().AwaitsMigration() }

// Members implements control.Cluster.
func (c *Cluster) Members() []state.Member { return c.raft.Members() }

// Timing implements control.Raft.
func (c *Cluster) Timing() (write time.Duration, elections int) {
	t := c.raft.Timing()
	return t.Write, t.Elections
}

// RemoveManager implements control.Cluster.
func (c *Cluster) RemoveManager(ctx context.Context, id string) error {
	return c.raft.RemoveManager(ctx, id)
}

// nodeClient requests from nodes what only they have (dispatch.Dispatcher).
type nodeClient interface {
	CheckControlAddr(ctx context.Context, nodeID, addr string) error
	Logs(ctx context.Context, nodeID string, req dispatch.LogRequest) (io.ReadCloser, error)
	Volumes(ctx context.Context, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error)
}

// Logs implements control.Cluster.
func (c *Cluster) Logs(
	ctx context.Context, nodeID, taskID string, o container.LogsOptions,
) (io.ReadCloser, bool, error) {
	t := c.store.View().Task(taskID)
	if t == nil {
		return nil, false, fmt.Errorf("task %s: %w", taskID, state.ErrNotFound)
	}
	tty := false
	if r := c.store.View().Revision(t.ServiceID, t.SpecVersion); r != nil && r.Spec.ContainerSpec != nil {
		tty = r.Spec.ContainerSpec.TTY
	}
	out, err := c.nodes.Logs(ctx, nodeID, dispatch.LogRequest{TaskID: taskID, Options: o})
	return out, tty, err
}

// Volumes implements control.Cluster.
func (c *Cluster) Volumes(ctx context.Context, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	return c.nodes.Volumes(ctx, nodeID, req)
}

// releaseVolume has a node unmount a cluster volume (ClusterVolumes.Lead).
func (c *Cluster) releaseVolume(ctx context.Context, node, volume string) (users []string, err error) {
	got, err := c.nodes.Volumes(ctx, node, state.VolumeRequest{Do: state.VolumesRelease, Name: volume})
	return got.Users, err
}

// onLeader serves a node's request on the leader only; other managers answer with the leader's address.
func (c *Cluster) onLeader(answer func(ctx context.Context, node string, r *http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peer, _ := rpc.PeerFrom(r.Context())
		err := c.raft.Verify(r.Context())
		var out any
		if err == nil {
			out, err = answer(r.Context(), peer.NodeID, r)
		}
		if errors.Is(err, state.ErrNotLeader) {
			_, leader := c.raft.Leader()
			err = rpc.NotLeader(leader)
		}
		if err != nil {
			rpc.WriteError(w, err)
			return
		}
		rpc.WriteJSON(w, out)
	})
}

// commit writes changes to the store through raft.
func (c *Cluster) commit(ctx context.Context, ops ...state.Op) error {
	_, err := c.raft.Propose(ctx, state.Batch{Time: time.Now(), Ops: ops})
	return err
}

// await returns when the store fulfils a condition.
func (c *Cluster) await(ctx context.Context, wanted func(state.View) bool) error {
	v, watch := c.store.ViewAndWatch()
	defer watch.Close()
	for !wanted(v) {
		commits, err := watch.Next(ctx)
		if err != nil {
			return err
		}
		v = commits[len(commits)-1].View
	}
	return nil
}

// keepLevel raises the swarm's level, on the leader, as soon as all nodes run a program that supports the next one.
// Nodes that are down count: they may come back unchanged.
func (c *Cluster) keepLevel(ctx context.Context) error {
	return reconcileLoop(ctx, c.store, roleRetry, func(change state.Change) bool {
		_, isNode := change.New.(*state.Node)
		_, wasNode := change.Old.(*state.Node)
		return isNode || wasNode
	}, c.raiseLevel)
}

// commonLevel returns the highest level, up to limit, that all nodes support.
func commonLevel(v state.View, limit int) int {
	for _, n := range v.Nodes() {
		limit = min(limit, state.ProgramOf(n.Description).Level)
	}
	return limit
}

// raiseLevel raises the swarm's level to the highest that all nodes support, and reports whether it has to be called
// again.
func (c *Cluster) raiseLevel(ctx context.Context) (again bool) {
	view := c.store.View()
	old, known := view.Cluster(), commonLevel(view, state.Level)
	if old == nil || known <= view.Level() {
		return false
	}
	next := atLevel(old, known, time.Now())

	err := c.commit(ctx, state.Op{Action: state.Update, Object: next, Expected: old.Modified})
	switch {
	case err == nil:
		c.log.Info("all nodes run a program that knows the swarm's next level: older programs are refused from now on",
			"level", known)
	case !errors.Is(err, state.ErrSequence) && ctx.Err() == nil:
		c.log.Warn("raise the swarm's level", "err", err)
	}
	return err != nil
}

// atLevel returns the swarm with a higher level.
func atLevel(old *state.Cluster, level int, now time.Time) *state.Cluster {
	next := old.Clone()
	next.Level = level

	addsPaths := feature.AllPaths.At(level) && !feature.AllPaths.At(old.Level)
	if addsPaths && next.Backups != nil && next.Backups.Volumes {
		next.Backups.Upgraded = now.UTC()
	}
	return next
}

// reconcileLoop calls reconcile at once, and after each change of the store for which due returns true, until ctx ends.
// If reconcile returns true, it is called again after retry. Changes during a call lead to one more call.
func reconcileLoop(
	ctx context.Context, store *state.Store, retry time.Duration,
	due func(state.Change) bool, reconcile func(context.Context) (again bool),
) error {
	wake := make(chan struct{}, 1)
	poke := func() { wakeup.Send(wake) }
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return store.Follow(ctx, func(state.View) { poke() }, func(commits []state.Commit) {
			for _, commit := range commits {
				for _, change := range commit.Changes {
					if due(change) {
						poke()
					}
				}
			}
		})
	})
	g.Go(func() error {
		for {
			var again <-chan time.Time
			if reconcile(ctx) {
				again = time.After(retry)
			}
			select {
			case <-ctx.Done():
				return nil
			case <-wake:
			case <-again:
			}
		}
	})
	return g.Wait()
}
