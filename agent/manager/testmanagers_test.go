package manager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// testManagers are the managers' halves of some nodes, with real raft over an in-memory network. What is left out is
// the session: each twin reads the leader's store instead, and gets the certificate that it should have at once.
type testManagers struct {
	t       *testing.T
	net     *rafttest.Network
	nodes   []*testManager
	timeout time.Duration // of elections
}

// testManager is one node.
type testManager struct {
	*testManagers
	id, addr, dir string
	sealer        *rafttest.Sealer
	supervisor    *Supervisor
	first         bool // it creates the swarm

	mu      sync.Mutex
	manages bool // by its certificate
	stop    func()
}

// newTestManagers starts n nodes, the first one of them as the only manager.
func newTestManagers(t *testing.T, n int) *testManagers {
	t.Helper()
	c := &testManagers{t: t, net: rafttest.NewNetwork(), timeout: rafttest.Timeout(800 * time.Millisecond)}
	dir := t.TempDir()
	batch := state.Batch{Time: time.Now(), Ops: []state.Op{{Action: state.Create, Object: &state.Cluster{ID: "swarm"}}}}
	for i := range n {
		w := &testManager{
			testManagers: c, id: fmt.Sprintf("node%d", i+1), addr: fmt.Sprintf("10.99.0.%d:2377", i+1),
			dir:    filepath.Join(dir, fmt.Sprint(i)),
			sealer: rafttest.NewSealer(), first: i == 0, manages: i == 0,
		}
		c.nodes = append(c.nodes, w)
		role := swarm.NodeRoleWorker
		if w.first {
			role = swarm.NodeRoleManager
		}
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: &state.Node{
			ID: w.id, Role: role, Spec: swarm.NodeSpec{Role: role},
			Status: swarm.NodeStatus{State: swarm.NodeStateReady},
		}})
	}
	t.Cleanup(func() {
		for _, w := range c.nodes {
			w.kill()
		}
	})
	for _, w := range c.nodes {
		w.start()
	}
	c.eventually("the swarm created", func() error {
		m := c.leader()
		if m == nil {
			return errors.New("nobody leads")
		}
		_, err := m.raft.Propose(t.Context(), batch)
		return err
	})
	return c
}

func (c *testManagers) eventually(what string, try func() error) {
	c.t.Helper()
	rafttest.Eventually(c.t, what, try)
}

// leader is the manager that leads and serves, nil while there is none.
func (c *testManagers) leader() *Cluster {
	for _, w := range c.nodes {
		if m := w.cluster(); m != nil && m.raft.Serves() {
			return m
		}
	}
	return nil
}

// cluster is the node's part in the quorum, nil while it has none.
func (w *testManager) cluster() *Cluster {
	w.mu.Lock()
	s := w.supervisor
	w.mu.Unlock()
	if s == nil {
		return nil
	}
	return s.Cluster()
}

// start is a start of the node's process, with what its disk holds.
func (w *testManager) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := NewSupervisor(SupervisorConfig{
		Enabled:     w.manages,
		New:         func(prometheus.Registerer) (Instance, error) { return w.newRun() },
		RemoveState: func() error { return os.RemoveAll(w.dir) },
		Damage:      func() *raft.StorageError { return nil },
		Logger:      slog.New(slog.DiscardHandler),
	})
	w.supervisor = s
	ctx, cancel := context.WithCancel(context.Background())
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.Run(gctx) })
	g.Go(func() error { return w.renew(gctx, s) })
	w.stop = func() {
		cancel()
		if err := g.Wait(); err != nil {
			w.t.Errorf("%s: %v", w.id, err)
		}
	}
}

// kill ends the node's process.
func (w *testManager) kill() {
	if w.stop != nil {
		w.stop()
		w.stop = nil
	}
}

// renew follows the leader's store, as the session and the renewer do.
func (w *testManager) renew(ctx context.Context, s *Supervisor) error {
	for ctxtime.Sleep(ctx, 5*time.Millisecond) == nil {
		m := w.leader()
		if m == nil {
			continue
		}
		n := m.store.View().Node(w.id)
		if n == nil {
			continue
		}
		w.mu.Lock()
		is := w.manages
		w.mu.Unlock()
		switch should := n.Role == swarm.NodeRoleManager; {
		case should && !is:
			w.setManages(true)
			s.Enable()
		case !should && is:
			if err := s.Disable(); err != nil {
				return err
			}
			w.setManages(false)
		case !should && n.Former: // it shows a worker's certificate
			_ = m.changeNode(ctx, w.id, func(n *state.Node) { n.Former = n.Role == swarm.NodeRoleManager })
		}
	}
	return nil
}

func (w *testManager) setManages(v bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.manages = v
}

// newRun constructs a manager without its control port.
func (w *testManager) newRun() (Instance, error) {
	store := state.New()
	me := &Cluster{nodeID: w.id, store: store, log: slog.New(slog.DiscardHandler)}
	r, err := raft.New(raft.Config{
		NodeID: w.id, Addr: w.addr, Dir: w.dir, Store: store, Stream: w.net.ListenAs(w.id, w.addr), Sealer: w.sealer,
		Bootstrap:        w.first,
		HeartbeatTimeout: w.timeout, ElectionTimeout: w.timeout, Locate: me.locate, Logger: me.log,
	})
	w.first, me.raft = false, r
	return &testManagerRun{w, r, me}, err
}

type testManagerRun struct {
	*testManager
	raft *raft.Raft
	me   *Cluster
}

func (k *testManagerRun) Cluster() *Cluster { return k.me }

func (k *testManagerRun) Run(ctx context.Context, up func()) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return k.raft.Run(ctx) })
	g.Go(func() error {
		err := k.raft.Lead(ctx, func(ctx context.Context, _ uint64) error { return k.me.keepRoles(ctx) })
		if errors.Is(err, raft.ErrStopped) {
			return nil
		}
		return err
	})
	g.Go(func() error {
		select {
		case <-k.raft.Ready():
			up()
		case <-ctx.Done():
			return nil
		}
		var others []string
		for _, w := range k.nodes {
			others = append(others, w.addr)
		}
		if err := k.me.joinRaft(ctx, k, func() []string { return others }, k.addr); err != nil {
			return err
		}
		return k.me.keepInRaft(ctx, k, func() []string { return others }, k.addr)
	})
	return g.Wait()
}

// Call implements Caller: the request to become a member of raft.
func (k *testManagerRun) Call(ctx context.Context, addr, _ string, in, _ any) error {
	for _, w := range k.nodes {
		if m := w.cluster(); m != nil && w.addr == addr {
			return m.admit(ctx, k.id, in.(joinRaftRequest).Addr)
		}
	}
	return rpc.ErrUnreachable
}

// want sets the roles in the nodes' specs, all in one batch and without the API's checks.
func (c *testManagers) want(role swarm.NodeRole, ids ...string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%v to be %s", ids, role), func() error {
		m := c.leader()
		if m == nil {
			return errors.New("nobody leads")
		}
		b := state.Batch{Time: time.Now()}
		for _, id := range ids {
			old := m.store.View().Node(id)
			n := old.Clone()
			n.Spec.Role = role
			b.Ops = append(b.Ops, state.Op{Action: state.Update, Object: n, Expected: old.Modified, SpecChange: true})
		}
		_, err := m.raft.Propose(c.t.Context(), b)
		return err
	})
}

// becomes waits until a node is what it should be by its role, and returns it.
func (c *testManagers) becomes(id string, role swarm.NodeRole) (n *state.Node) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%s a %s", id, role), func() error {
		m := c.leader()
		if m == nil {
			return errors.New("nobody leads")
		}
		n = m.store.View().Node(id)
		if n.Role != role {
			return fmt.Errorf("it is a %s", n.Role)
		}
		return nil
	})
	return n
}

// managed waits until exactly these nodes are managers: by role, in raft, and by what runs on them.
func (c *testManagers) managed(ids ...string) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("managers %v", ids), func() error {
		m := c.leader()
		if m == nil {
			return errors.New("nobody leads")
		}
		var roles, members, seats []string
		for _, n := range m.store.View().Nodes() {
			if n.Role == swarm.NodeRoleManager {
				roles = append(roles, n.ID)
			}
		}
		for _, o := range m.raft.Members() {
			if o.Voter {
				members = append(members, o.ID)
			}
		}
		for _, w := range c.nodes {
			if w.cluster() != nil {
				seats = append(seats, w.id)
			}
		}
		for _, list := range [][]string{roles, members, seats} {
			slices.Sort(list)
			if !slices.Equal(list, ids) {
				return fmt.Errorf("by role %v, in raft %v, running %v", roles, members, seats)
			}
		}
		return nil
	})
}
