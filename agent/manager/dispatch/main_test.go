package dispatch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// swarmFixture is a swarm's store and CA, which the managers of a test share.
type swarmFixture struct {
	t         *testing.T
	store     *state.Store
	proposer  *rafttest.Proposer
	authority *secrets.Authority
	tokens    swarm.JoinTokens
	clock     Clock // of managers when they sign; nil: the machine's
	// endingTimeout is that of the nodes' clients; zero is the usual one.
	endingTimeout time.Duration
	wire          *wire // nil: TCP on loopback

	mu     sync.Mutex
	leader *manager
}

func newSwarm(t *testing.T) *swarmFixture {
	t.Helper()
	f := &swarmFixture{t: t, store: state.New(), authority: secretstest.Authority(t)}
	f.proposer = rafttest.NewProposer(f.store)
	key, err := f.authority.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	f.tokens = swarm.JoinTokens{Worker: f.token(), Manager: f.token()}
	f.create(&state.Cluster{
		ID: secretstest.SwarmID, RootCert: f.authority.CertPEM(), RootKey: key, RootID: f.authority.ID(),
		JoinTokens: f.tokens, DataPathPort: 51820,
	})
	return f
}

func (f *swarmFixture) token() string {
	f.t.Helper()
	token, err := secrets.NewToken(f.authority.Digest())
	if err != nil {
		f.t.Fatal(err)
	}
	return token
}

func (f *swarmFixture) propose(ops ...state.Op) {
	f.t.Helper()
	if _, err := f.proposer.Propose(f.t.Context(), state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		f.t.Fatal(err)
	}
}

// create adds objects to the store.
func (f *swarmFixture) create(objects ...state.Object) {
	f.t.Helper()
	var ops []state.Op
	for _, o := range objects {
		ops = append(ops, state.Op{Action: state.Create, Object: o})
	}
	f.propose(ops...)
}

// addNode adds a node to the store, not ready yet.
func (f *swarmFixture) addNode(id string, role swarm.NodeRole) {
	f.t.Helper()
	f.create(&state.Node{
		ID: id, Role: role, Spec: swarm.NodeSpec{Role: role, Availability: swarm.NodeAvailabilityActive},
		Status: swarm.NodeStatus{State: swarm.NodeStateUnknown},
	})
}

func (f *swarmFixture) addTask(id, node string, st swarm.TaskState) {
	f.t.Helper()
	f.create(&state.Task{
		ID: id, ServiceID: "svc", ServiceName: "web", NodeID: node, DesiredState: swarm.TaskStateRunning,
		Status: swarm.TaskStatus{State: st},
	})
}

// change updates an object through fn. If the leader has changed it meanwhile, it tries again with the new one.
func change[T state.Object](f *swarmFixture, old T, fn func(T)) {
	f.t.Helper()
	for {
		next := old.CloneObject().(T)
		fn(next)
		_, err := f.proposer.Propose(f.t.Context(), state.Batch{Time: time.Now(), Ops: []state.Op{
			{Action: state.Update, Object: next, Expected: old.Head().Modified},
		}})
		if err == nil {
			return
		}
		if !errors.Is(err, state.ErrSequence) {
			f.t.Fatal(err)
		}
		var now state.Object
		switch o, v := state.Object(old), f.store.View(); o := o.(type) {
		case *state.Node:
			now = v.Node(o.ID)
		case *state.Task:
			now = v.Task(o.ID)
		case *state.Cluster:
			now = v.Cluster()
		}
		old = now.(T)
	}
}

func (f *swarmFixture) leaderAddr() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.leader == nil {
		return ""
	}
	return f.leader.addr
}

// manager is one manager's control port, Dispatcher and Joiner.
type manager struct {
	*swarmFixture
	id         string
	identity   atomic.Pointer[secrets.Identity]
	addr       string
	server     *rpc.Server
	dispatcher *Dispatcher
	stopTerm   func()
}

type managerOption func(*Config)

func (f *swarmFixture) startManager(id string, options ...managerOption) *manager {
	f.t.Helper()
	t := f.t
	m := &manager{swarmFixture: f, id: id}
	m.identity.Store(secretstest.Identity(t, f.authority, id, secrets.RoleManager))
	var err error
	var authorizer *Authorizer
	m.server, err = rpc.NewServer(rpc.ServerConfig{
		Identity: m.identity.Load,
		Allowed:  func(p secrets.Peer, a rpc.Access) error { return authorizer.Allowed(p, a) },
	})
	if err != nil {
		t.Fatal(err)
	}
	authorizer = NewAuthorizer(f.store, m.server.Cut, nil)
	cfg := Config{Store: f.store, Proposer: f.proposer, Leader: f.leaderAddr}
	for _, o := range options {
		o(&cfg)
	}
	if cfg.Clock == nil && cfg.Timeout == 0 {
		cfg.Timeout = time.Hour // no node is down because the machine is busy; see expire
	}
	if m.dispatcher, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	joiner, err := NewJoiner(JoinerConfig{Store: f.store, Proposer: f.proposer, Leader: func() (string, bool) {
		addr := f.leaderAddr()
		return addr, addr == m.addr
	}, Clock: f.clock})
	if err != nil {
		t.Fatal(err)
	}
	m.dispatcher.Register(m.server)
	joiner.Register(m.server)
	ln, err := f.listen()
	if err != nil {
		t.Fatal(err)
	}
	m.addr = ln.Addr().String()
	f.run("server", func(ctx context.Context) error { return m.server.Run(ctx, ln) })
	f.run("authorizer", authorizer.Run)
	return m
}

func (f *swarmFixture) listen() (net.Listener, error) {
	if f.wire != nil {
		return f.wire, nil
	}
	return rpc.Listen("127.0.0.1:0")
}

// lead makes m the leader until the test or stopTerm ends it.
func (m *manager) lead() *manager {
	m.mu.Lock()
	m.leader = m
	m.mu.Unlock()
	m.stopTerm = m.run("term", m.dispatcher.Run)
	polltest.Until(m.t, "leading", func() bool { _, err := m.dispatcher.current(); return err == nil })
	return m
}

// expire lets the deadline of a node pass now.
func (m *manager) expire(node string) {
	m.t.Helper()
	t := m.dispatcher.term
	t.mu.Lock()
	_, has := t.deadlines[node]
	t.deadlines[node] = t.cfg.Clock.Now()
	t.mu.Unlock()
	if !has {
		m.t.Fatalf("%s has no deadline", node)
	}
	t.newHeartbeat <- struct{}{} // the failure detector reads its deadlines again
}

// run starts fn, and returns a function that ends it and waits.
func (f *swarmFixture) run(name string, fn func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- fn(ctx) }()
	var once sync.Once
	stop = func() {
		once.Do(func() {
			cancel()
			select {
			case err := <-done:
				if err != nil {
					f.t.Errorf("%s: %v", name, err)
				}
			case <-time.After(time.Minute):
				f.t.Errorf("%s does not end", name)
			}
		})
	}
	f.t.Cleanup(stop)
	return stop
}

func (f *swarmFixture) rpcClient(id *secrets.Identity) *rpc.Client {
	f.t.Helper()
	cfg := rpc.ClientConfig{Identity: func() *secrets.Identity { return id }}
	if f.wire != nil {
		cfg.Dial = f.wire.dial
	}
	c, err := rpc.NewClient(cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(c.Close)
	return c
}

// node is a node with a session client.
type node struct {
	client *Client
	usage  silentUsage
	stop   func()
	renews atomic.Int32 // requests to renew the certificate; -1 after the client has given up

	mu     sync.Mutex
	last   state.Assignments
	deltas []state.Delta
	hold   chan struct{} // assignments are not in effect before this is closed; nil: at once
	logs   func(ctx context.Context, req LogRequest) (io.ReadCloser, error)
}

func (n *node) Assign(a state.Assignments, inForce func()) {
	n.mu.Lock()
	n.last = a
	hold := n.hold
	n.mu.Unlock()
	if hold != nil {
		<-hold
	}
	inForce()
}

func (n *node) Logs(ctx context.Context, req LogRequest) (io.ReadCloser, error) {
	n.mu.Lock()
	logs := n.logs
	n.mu.Unlock()
	if logs == nil {
		return nil, errors.New("no such task here")
	}
	return logs(ctx, req)
}

func (n *node) Volumes(_ context.Context, req state.VolumeRequest) (state.VolumeAnswer, error) {
	if req.Do != state.VolumesList {
		return state.VolumeAnswer{}, errors.New("volume data is in use by web.1")
	}
	data := state.EngineVolume{Name: "data", UsedBy: []string{"web.1"}}
	return state.VolumeAnswer{Volumes: []state.EngineVolume{data}}, nil
}

func (n *node) has(tasks ...string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range tasks {
		if _, ok := n.last.Tasks[id]; !ok {
			return false
		}
	}
	return len(n.last.Tasks) == len(tasks)
}

// startNode adds a worker to the store and starts its session.
func (f *swarmFixture) startNode(id string, managers ...*manager) *node {
	f.t.Helper()
	f.addNode(id, swarm.NodeRoleWorker)
	return f.runNode(id, managers...)
}

// runNode starts the session of a node that is in the store.
func (f *swarmFixture) runNode(id string, managers ...*manager) *node {
	f.t.Helper()
	var addrs []string
	for _, m := range managers {
		addrs = append(addrs, m.addr)
	}
	n := &node{usage: silentUsage{changed: make(chan struct{}, 1)}}
	var err error
	n.client, err = NewClient(ClientConfig{
		RPC:      f.rpcClient(secretstest.Identity(f.t, f.authority, id, secrets.RoleWorker)),
		Managers: func() []string { return addrs },
		Facts: func() Facts {
			return Facts{Description: swarm.NodeDescription{Hostname: "host-" + id}, MinPort: 1024}
		},
		Handler: n,
		Usage:   &n.usage,
		NewSet:  func() AssignmentSet { return recordingSet{assign.NewSet(), n} },
		Renew:   func() { n.renews.Add(1) },
	})
	if err != nil {
		f.t.Fatal(err)
	}
	n.client.endingTimeout = cmp.Or(f.endingTimeout, endingTimeout)
	n.stop = f.run("client of "+id, func(ctx context.Context) error {
		err := n.client.Run(ctx)
		if errors.Is(err, rpc.ErrRemoved) || errors.Is(err, rpc.ErrOutdated) {
			n.renews.Store(-1)
			return nil
		}
		return err
	})
	return n
}

func (f *swarmFixture) nodeState(id string) swarm.NodeState {
	n := f.store.View().Node(id)
	if n == nil {
		return "none"
	}
	return n.Status.State
}

func (f *swarmFixture) becomes(id string, want swarm.NodeState) {
	f.t.Helper()
	polltest.Until(f.t, id+" becomes "+string(want), func() bool { return f.nodeState(id) == want })
}

// clock is a Clock that the test advances.
type clock struct {
	mu     sync.Mutex
	now    time.Time
	timers map[chan time.Time]time.Time
	set    int // timers ever set
}

func newClock() *clock { return &clock{now: time.Now(), timers: map[chan time.Time]time.Time{}} }

func (c *clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *clock) Timer(at time.Time) (<-chan time.Time, func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := make(chan time.Time, 1)
	c.set++
	if !c.now.Before(at) {
		ch <- c.now
		return ch, func() {}
	}
	c.timers[ch] = at
	return ch, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.timers, ch)
	}
}

// advance advances the clock. It returns how many timers fired, and how many had been set before.
func (c *clock) advance(d time.Duration) (fired, set int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
	for ch, at := range c.timers {
		if !c.now.Before(at) {
			ch <- c.now
			delete(c.timers, ch)
			fired++
		}
	}
	return fired, c.set
}

// step advances the clock by d in small steps. A loop that a timer wakes sets the next timer, which the following steps
// must fire. So each step waits for that, but not forever, since a loop that ends sets no timer.
func (c *clock) step(d time.Duration) {
	const small, patience = 50 * time.Millisecond, time.Second
	for ; d > 0; d -= small {
		fired, set := c.advance(min(d, small))
		for end := time.Now().Add(patience); c.timersSet() < set+fired && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
	}
}

// awaited reports whether a timer is running.
func (c *clock) awaited() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.timers) > 0
}

func (c *clock) timersSet() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.set
}

func longText(n int) string { return strings.Repeat("x", n) }
