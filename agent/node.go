package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/apiserver"
	"github.com/meshswarm/meshswarm/agent/migrate"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/leave"
	"github.com/meshswarm/meshswarm/internal/gcpolicy"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/secrets"
)

// Node is one machine's part in a swarm.
type Node struct{ cfg config.Config }

// New checks what can be checked without touching anything.
func New(cfg config.Config) (*Node, error) {
	if cfg.DataDir == "" || cfg.Socket == "" {
		return nil, errors.New("a node needs a data directory and a socket path")
	}
	return &Node{cfg: cfg}, nil
}

// Run runs the node until ctx ends (its tasks keep running, unless the machine shuts down: shutdown.go), until
// `meshswarm down` (they are stopped), or until an essential part fails. The socket outlives the membership: a node
// that left its swarm can create or join another one. If an upgrade replaces this agent, Run returns when the
// connections that stayed in this process have ended.
func (n *Node) Run(ctx context.Context) error {
	var t *takeover
	if n.cfg.Parent != nil && n.cfg.Parent.Next {
		var err error
		t, err = awaitRelease(ctx, n.cfg)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	d, err := newDaemon(ctx, n.cfg)
	if err != nil {
		return err
	}
	if t != nil {
		if err := d.inherit(t); err != nil {
			return err
		}
	}
	return d.run(ctx)
}

// daemon is the part of a node that outlives its memberships: the socket and the client of the engine. Below it runs
// one membership after another, or none. One goroutine, runMemberships, starts and ends them all.
type daemon struct {
	process
	// cfg is what a membership starts with: the flags of this start, completed by those of the last one.
	cfg config.Config
	// hostname is the node's name, also when no flag gives one.
	hostname string
	api      *apiserver.Server
	// upgrader is nil without a parent.
	upgrader *upgrader
	// released is the membership that has ended for a handover, and whose data plane still runs.
	released *membership
	// wentDown: serve has ended because of `meshswarm down`.
	wentDown bool
	// orders passes one order at a time to runMemberships. The sender has already set the state to pending, which keeps
	// other senders out until runMemberships changes the state again.
	orders chan *order
	// down ends the process of a node without a membership; ended is closed when runMemberships has returned.
	down, ended chan struct{}

	startedAt time.Time
	// wasMember: the node was in a swarm when the process started.
	wasMember bool

	mu sync.Mutex
	// state and problem describe the node while there is no membership, or one that is not ready yet.
	state   swarm.LocalNodeState
	problem string
	// current is the running membership.
	current *membership
	// stateChanged is closed and replaced whenever state changes.
	stateChanged chan struct{}
	// awaitsAddr: the node is a member, but its machine lacks an address. Meanwhile it accepts an order to leave.
	awaitsAddr bool
}

// order is a request to runMemberships. By default it resumes the membership on disk, or else starts a new one.
type order struct {
	cfg config.Config
	// resume forbids a new membership. unlock is the swarm's unlock key, for a locked manager.
	resume bool
	unlock []byte
	// purge deletes the membership on disk and its tasks, and starts no new one.
	purge bool
	// instead is the order to continue with if purge fails; if nil, the node is locked then.
	instead *order
	// done is called once, when the node is ready or has failed to become ready.
	done func(config.Info, error)
}

// errNoSwarm: there is no membership on disk, and no new one was asked for.
var errNoSwarm = errors.New("this node is not part of a swarm")

// newDaemon reads what an earlier start left on disk and constructs the parts of the process. Nothing runs yet.
func newDaemon(ctx context.Context, cfg config.Config) (*daemon, error) {
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w: choose another with --data-dir", err)
	}
	old, whole, s, err := cfg.Complete()
	if err != nil {
		return nil, err
	}
	if err := migrateDataDir(ctx, cfg, nil); err != nil {
		return nil, err
	}
	if err := datadir.CarryProxy(cfg.DataDir, cfg.NoSwarm && !datadir.IsMember(cfg.DataDir)); err != nil {
		return nil, fmt.Errorf("keep the HTTP proxy: %w", err)
	}
	d := &daemon{
		cfg:          whole,
		sockets:      new(handover.Sockets),
		orders:       make(chan *order, 1),
		down:         make(chan struct{}, 1),
		ended:        make(chan struct{}),
		state:        swarm.LocalNodeStatePending,
		stateChanged: make(chan struct{}),
		startedAt:    time.Now(),
		wasMember:    datadir.IsMember(cfg.DataDir),
	}
	d.cfg.Logger, d.hostname = s.Logger, s.Hostname
	if d.cfg.UsesBuiltin() {
		if err := d.openBuiltin(old); err != nil {
			return nil, err
		}
	}
	d.engine, err = config.EngineClient(cmp.Or(d.cfg.EngineAddr(cfg.DataDir), client.DefaultDockerHost))
	if err != nil {
		return nil, err
	}
	if d.engine.DaemonHost() == "unix://"+s.Socket {
		return nil, fmt.Errorf("the engine's address is this node's own socket, %s: name the engine with "+
			"--docker-host", s.Socket)
	}
	d.stackBuilder = &stackBuilder{
		dataDir: d.cfg.DataDir, outer: d.engine, outerIsBuiltin: d.builtin != nil, log: d.cfg.Logger,
		firewall: d.firewall,
	}
	if cfg.Parent != nil {
		d.upgrader = newUpgrader(d)
	}
	if d.api, err = d.newAPI(); err != nil {
		return nil, err
	}
	d.forwarded, d.taskProxy = d.api.Handler(), d.api.TaskProxy()
	d.apiJobs = d.api.LeaderJobs()
	d.readSwarm = apiserver.SwarmReader(d.api)
	return d, nil
}

// serve serves the socket until ctx ends, `meshswarm down`, or something fails that the node cannot do without.
func (d *daemon) serve(ctx context.Context) (err error) {
	ctx, release := d.downAtShutdown(ctx)
	defer release()

	if b := d.builtin; b != nil { // it ends after everything that uses it
		if err := b.start(); err != nil {
			return errors.Join(err, d.engine.Close())
		}
		defer func() { err = errors.Join(err, b.stop()) }()
	}
	if d.takeover == nil { // a live upgrade is refused while there are any
		if err := migrate.StopOldContainers(ctx, d.cfg.DataDir, d.engine, d.cfg.Logger); err != nil {
			return errors.Join(err, d.engine.Close())
		}
	}

	g, ctx := errgroup.WithContext(ctx)
	if b := d.builtin; b != nil {
		g.Go(func() error { return b.watch(ctx) })
		g.Go(func() error { d.restartNoted(ctx); return nil })
	}
	g.Go(func() error { return d.api.Run(ctx) })
	g.Go(func() error { return d.stackBuilder.run(ctx) })
	g.Go(func() error { return serveMetrics(ctx, d.cfg, d.sockets, d.wasMember) })
	g.Go(func() error { return d.runMemberships(ctx) })
	g.Go(func() error { lag.Process.Run(ctx); return nil })
	g.Go(func() error { return trimWhileIdle(ctx) })
	err = g.Wait()
	if errors.Is(err, leave.ErrDown) {
		d.cfg.Logger.Info("node is down", "err", err)
		d.wentDown = true
		err = nil
		if d.builtin != nil {
			err = stopContainers(context.WithoutCancel(ctx), d.engine)
		}
	}
	return errors.Join(err, d.engine.Close())
}

// trimWhileIdle returns the memory that the process does not need, until ctx ends.
func trimWhileIdle(ctx context.Context) error {
	var slack gcpolicy.Slack
	trimHeap := func() { slack.TrimIfGrown(sandbox.TrimHeap) }

	return gcpolicy.TrimWhileIdle(ctx, processorTime, func() { sandbox.TrimMemoryWith(trimHeap) })
}

// runMemberships carries out one order after another, each of which runs a membership to its end. If the first one
// fails, Run fails. If a later one fails to start, its error is the answer to the request that asked for it.
func (d *daemon) runMemberships(ctx context.Context) error {
	defer close(d.ended)
	o := &order{cfg: d.cfg, resume: d.cfg.NoSwarm || d.cfg.ForceNewCluster}
	if d.takeover != nil {
		o.unlock, d.takeover.Unlock = d.takeover.Unlock, nil
	}
	o.done = func(i config.Info, err error) { d.started(ctx, i, err) }
	// rest leaves the node without a membership, and answers the order.
	rest := func(state swarm.LocalNodeState, problem string, answer error) {
		d.setState(state, problem)
		o.done(config.Info{Socket: d.cfg.Socket, State: state}, answer)
	}
	for first := true; ; first = false {
		answered := false
		err := d.runMembership(ctx, o, func(i config.Info) {
			if !answered {
				o.done(i, nil)
			}
			answered = true
		})
		var toLeave *leaveOrder
		switch {
		case ctx.Err() != nil, errors.Is(err, leave.ErrDown):
			return err
		case errors.As(err, &toLeave):
			if !answered {
				o.done(config.Info{Socket: d.cfg.Socket, State: swarm.LocalNodeStateInactive}, nil)
			}
			o.done = func(config.Info, error) {}
			o.resume = true // it is a member
			toLeave.instead = o
			o = toLeave.order
			continue
		case errors.Is(err, leave.ErrLeft):
			keepFlags(d.cfg)
			d.setState(swarm.LocalNodeStateInactive, "")
		case errors.Is(err, errNoSwarm) && o.cfg.ForceNewCluster:
			return fmt.Errorf("%s holds no state to make a new cluster of: start without --force-new-cluster",
				d.cfg.DataDir)
		case errors.Is(err, errNoSwarm):
			if err := checkEngine(ctx, d.engine); err != nil {
				return err
			}
			keepFlags(d.cfg)
			rest(swarm.LocalNodeStateInactive, "", nil)
		case isLocked(err) && first: // a locked node that starts has done all it can
			rest(swarm.LocalNodeStateLocked, "", nil)
		case isLocked(err):
			rest(swarm.LocalNodeStateLocked, "", err)
		case o.instead != nil:
			o.done(config.Info{}, err)
			o = o.instead
			continue
		case first || answered:
			return err
		case o.resume || o.purge:
			rest(swarm.LocalNodeStateLocked, err.Error(), err)
		default:
			// Nothing ran on this node yet, and the caller gets the error: nothing is worth keeping.
			err = errors.Join(err, datadir.Forget(d.cfg.DataDir))
			rest(swarm.LocalNodeStateInactive, "", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-d.down:
			return leave.ErrDown
		case next := <-d.orders:
			next.cfg.ForceNewCluster = isLocked(err) && o.cfg.ForceNewCluster // it applies once, after the unlock
			o = next
		}
	}
}

func isLocked(err error) bool {
	return errors.Is(err, secrets.ErrLocked) || errors.Is(err, secrets.ErrUnlockKey)
}

// started calls Config.Ready after a successful start, once the socket accepts connections. It adds what the daemon
// knows about the engine to i.
func (d *daemon) started(ctx context.Context, i config.Info, err error) {
	if err != nil || d.cfg.Ready == nil {
		return
	}
	i.Engine = d.engine.DaemonHost()
	if d.builtin != nil {
		i.Engine = config.RuntimeBuiltin
		i.OCIRuntime, i.RuntimeLimits = d.builtin.engine.Runtime()
		i.RuntimeWhy = d.builtin.runtime.Why
	} else if d.cfg.OCIRuntime == config.RuntimeBuiltin {
		i.RuntimeLimits = "They do not run in gVisor: --oci-runtime is for the built-in engine (--runtime builtin)"
	}
	if i.NodeID == "" { // the node will be drained when it becomes a member
		i.Drained = !d.wasMember && d.cfg.Availability == swarm.NodeAvailabilityDrain
	}
	i.StartError = d.builtin.startError()
	if i.StartError != "" && !i.Drained {
		d.cfg.Logger.Error("no container can start here: see `meshswarm doctor`", "err", i.StartError)
	}
	if d.takeover == nil { // in an upgrade, clients are waiting
		sandbox.TrimMemory() // much of what the start has used is never needed again
	}
	select {
	case <-d.api.Listening():
		d.cfg.Ready(i)
	case <-ctx.Done():
	}
}

// setState sets the state of a node without a running membership.
func (d *daemon) setState(state swarm.LocalNodeState, problem string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.setStateLocked(state, problem)
}

// setStateLocked is setState for callers that hold mu.
func (d *daemon) setStateLocked(state swarm.LocalNodeState, problem string) {
	d.state, d.problem = state, problem
	d.awaitsAddr = false
	close(d.stateChanged)
	d.stateChanged = make(chan struct{})
}

// runMembership runs one membership from its beginning to its end. The error is the reason for the end; it is nil only
// when ctx has ended.
func (d *daemon) runMembership(ctx context.Context, o *order, ready func(config.Info)) error {
	if o.purge {
		if err := Purge(ctx, o.cfg.DataDir, d.engine.DaemonHost()); err != nil {
			return err
		}
		ready(config.Info{})
		return leave.ErrLeft
	}
	if o.cfg.Join != "" && !datadir.IsMember(o.cfg.DataDir) { // before a node that can run nothing joins
		if err := checkEngine(ctx, d.engine); err != nil {
			return err
		}
	}
	self, err := d.awaitMember(ctx, o, ready)
	if err != nil {
		return err
	}
	s := self.settings
	registry, unregister := newMetricsScope(s.Registry)
	defer unregister()
	s.Registry = registry
	began := false
	s.Ready = func(i config.Info) {
		began = true
		d.setState(swarm.LocalNodeStateActive, "")
		ready(i)
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	m, err := build(d.process, s, self, end)
	if err != nil {
		return err
	}
	loss := acceptLossIf(o.cfg.AcceptLoss)
	if err := m.recovery.forceNewClusterAtStart(ctx, o.cfg.ForceNewCluster, loss); err != nil {
		m.client.Close()
		return err
	}
	d.setMembership(m)
	defer d.setMembership(nil)
	released, err := m.run(ctx)
	if released {
		d.released = m
	}
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, leave.ErrLeft):
		if err := errors.Join(err, datadir.Forget(s.DataDir)); err != nil {
			return err
		}
		s.Logger.Info("node left the swarm")
		return leave.ErrLeft
	case errors.Is(cause, leave.ErrDown):
		return errors.Join(err, leave.ErrDown)
	case !began && !self.resumed && !self.created: // it failed, or its start was cancelled
		return errors.Join(err, self.withdraw(ctx))
	}
	return err
}

func (d *daemon) setMembership(m *membership) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = m
	if m == nil {
		d.setStateLocked(swarm.LocalNodeStatePending, "")
	}
}

// membership returns the current membership, nil if there is none.
func (d *daemon) membership() *membership {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.current
}

// keepFlags keeps the flags of a node without a swarm for its next start.
func keepFlags(c config.Config) {
	var m config.Stored
	m.Remember(c)
	if err := m.Save(c.DataDir); err != nil {
		c.Logger.Warn("keep the flags for the next start", "err", err)
	}
}
