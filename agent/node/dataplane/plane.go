package dataplane

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/site"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
)

// Config connects a data plane to the rest of the node. New calls none of its functions.
type Config struct {
	Settings config.Settings
	NodeID   string
	Seal     sealedfile.Sealer
	Sockets  *handover.Sockets
	Relays   relay.ClientConfig
	// HTTPProxy is the URL of the node's stored proxy, or "".
	HTTPProxy string
	// Assigned is called after each change of the assignments, before the mesh has the new peers. Tasks is called last,
	// with the assigned tasks.
	Assigned func()
	Tasks    func(map[string]state.AssignedTask)
	// Fencing cuts the network of tasks whose volumes may have failed over to another node. Fence receives new
	// assignments first, before any of their tasks is attached. Fenced reports whether a task is cut off now.
	Fence  func(state.Assignments)
	Fenced func(taskID string) bool
	// Renew renews the volume leases that keep tasks from being fenced. It runs as long as this agent carries their
	// packets, even during an upgrade.
	Renew func(context.Context)
	// PortsChanged reports the published ports that this node cannot open (netstack.Config.PortsChanged). KeysChanged
	// sends the node's public mesh keys to the leader.
	PortsChanged func(errs map[string]string, elsewhere []string)
	KeysChanged  func(present, next string)
	// WaitForIndex and WaitForApplied are those of the session (dispatch.Client).
	WaitForIndex   func(ctx context.Context, index uint64) error
	WaitForApplied func(ctx context.Context) error
	// WebKeys has the certificates of sites. They are still needed after a handover.
	WebKeys site.Keys
	// RecordRequest stores a request of a site for `web logs` (site.Config.Record).
	RecordRequest func(source logs.Source, r logs.Request)
}

// Plane is a member's netstack, mesh and relay client, and the code that applies its assignments to them. It stops with
// the rest of the node, except in an upgrade. Then it runs until the next agent takes over, and the stack runs until
// its connections end.
type Plane struct {
	Assignments *Assignments
	Stack       *netstack.Netstack
	Mesh        *mesh.Mesh
	Relays      *relay.Client
	Tasks       *TaskAttacher
	Keys        *MeshKeys
	Rekeyer     *Rekeyer
	Web         *site.Server
	// Budget limits the memory of Stack and Web together.
	Budget *budget.Account
	// Firewall has the record of what the egress lists have refused.
	Firewall *firewall.Firewall

	egress *egressLists
	gates  *gate.Set
	cfg    Config
	prober *prober
	// These are set by Start.
	stop, stopMesh   context.CancelFunc
	ended, meshEnded chan struct{}
	err              error // set before ended is closed
}

// New constructs a data plane, and reads or makes the node's mesh key. Nothing runs yet.
func New(c Config) (*Plane, error) {
	s := c.Settings
	p := &Plane{cfg: c, Budget: newBudget(), Firewall: firewall.New(s.Logger), gates: gate.NewSet()}
	served := newServedPorts(c.Sockets, c.HTTPProxy)
	p.Firewall.SetServed(served.has)
	p.egress = newEgressLists(p.Firewall, p.sandboxDir, s.Logger)
	if err := p.buildMesh(); err != nil {
		return nil, err
	}
	p.prober = &prober{
		nodes:     func() map[string]state.AssignedNode { return p.Assignments.Get().Nodes },
		reachable: p.Mesh.Reachable,
		dial:      p.Stack.DialPeer,
	}
	p.Web = site.New(site.Config{
		NodeID:          c.NodeID,
		Dial:            p.Stack.DialTask,
		RelayKeepalives: p.Stack.RelayKeepalives,
		Reachable:       p.Mesh.Reachable,
		Answers:         p.Answers,
		Distance:        p.Mesh.Distance,
		Keys:            c.WebKeys,
		Budget:          p.Budget,
		Gates:           p.gates,
		Record:          c.RecordRequest,
		Logger:          s.Logger.With("component", "web"),
	})
	assignments := c.assignments()
	assignments.tables, assignments.sites, assignments.gates = p.Stack.SetTables, p.Web, p.gates
	assignments.egress = func(a state.Assignments) {
		served.assign(a)
		p.egress.assign(a)
	}
	assignments.peers = func(peers []mesh.Peer) error {
		c.Assigned()
		p.Relays.Refresh()
		return p.Mesh.SetPeers(peers)
	}
	p.Assignments = newAssignments(assignments)
	p.Tasks = &TaskAttacher{plane: p, tasks: map[string]*attachment{}}
	p.Rekeyer = &Rekeyer{
		keys:         p.Keys,
		tell:         c.KeysChanged,
		planned:      p.Assignments.nextMeshKey,
		set:          p.Mesh.SetKey,
		log:          s.Logger,
		due:          make(chan struct{}, 1),
		awaitApplied: c.WaitForApplied,
	}
	return p, nil
}

// buildMesh constructs the stack, and the mesh below it.
func (p *Plane) buildMesh() (err error) {
	c, s := p.cfg, p.cfg.Settings
	if p.Keys, err = loadOrReplaceMeshKeys(s.DataDir, c.Seal, s.Logger); err != nil {
		return err
	}
	p.Stack, err = netstack.New(netstack.Config{
		MTU:          config.DefaultMTU,
		Sockets:      portSockets{c.Sockets},
		Budget:       p.Budget,
		Gates:        p.gates,
		PublishAddr:  s.Publish,
		PortsChanged: c.PortsChanged,
		Fenced:       c.Fenced,
		Logger:       s.Logger,
		Registry:     s.Registry,
		NoOffloads:   slices.Contains(s.NoOffloads, config.OffloadTasks),
		PathMTU:      func(node netip.Addr) int { return p.Mesh.MTU(node) },
		Reachable:    func(node netip.Addr) bool { return p.Mesh.Reachable(node) },
	})
	if err != nil {
		return err
	}
	p.Relays = relay.NewClient(c.Relays)
	var dataPath netip.Addr
	if s.DataPathAddr != "" {
		dataPath = s.MeshAt.Addr()
	}
	kept, _ := sealedfile.Load[time.Time](s.DataDir, datadir.MeshTime, c.Seal) // without it, the clock decides
	p.Mesh, err = mesh.New(mesh.Config{
		KeptTime: kept,
		KeepTime: func(at time.Time) {
			if err := sealedfile.Save(s.DataDir, datadir.MeshTime, c.Seal, at); err != nil {
				s.Logger.Debug("keep the time of the last handshake", "err", err)
			}
		},
		DataPath: dataPath,
		Sockets:  c.Sockets.ListenPacket,
		Relays:   p.Relays,
		Key:      p.Keys.Present,
		Listen:   s.MeshBind,
		Device:   p.Stack.Device(),
		Logger:   s.Logger,
		Registry: s.Registry,
		Offloads: mesh.Offloads{
			NoSend:    slices.Contains(s.NoOffloads, config.OffloadSend),
			NoReceive: slices.Contains(s.NoOffloads, config.OffloadReceive),
		},
	})
	return err
}

// Start starts the data plane. afterMesh lets the stack begin only when the mesh is open: after a takeover, clients
// wait already, and their first packets would be lost.
func (p *Plane) Start(ctx context.Context, afterMesh bool) {
	p.ended, p.meshEnded = make(chan struct{}), make(chan struct{})
	ctx, p.stop = context.WithCancel(context.WithoutCancel(ctx))
	g, ctx := errgroup.WithContext(ctx)
	var meshCtx context.Context
	meshCtx, p.stopMesh = context.WithCancel(ctx)
	g.Go(func() error { return p.Web.Run(ctx) })
	g.Go(func() error { p.watchBudget(ctx); return nil })
	g.Go(func() error { return p.Relays.Run(meshCtx) })
	g.Go(func() error { p.prober.run(meshCtx); return nil })
	g.Go(func() error { p.egress.run(meshCtx); return nil })
	g.Go(func() error { p.egress.followSearch(meshCtx, executor.HostResolvFile, p.Assignments.Get); return nil })
	if p.cfg.Renew != nil {
		g.Go(func() error { p.cfg.Renew(meshCtx); return nil })
	}
	g.Go(func() error {
		defer close(p.meshEnded)
		return config.MeshPortError(p.Mesh.Run(meshCtx))
	})
	g.Go(func() error {
		if afterMesh {
			select {
			case <-p.Mesh.Ready():
			case <-ctx.Done():
			}
		}
		return p.Stack.Run(ctx)
	})
	go func() {
		defer close(p.ended)
		p.err = g.Wait()
	}()
}

// Follow waits until the data plane ends, and returns its error. It stops the data plane when ctx ends, unless the
// cause is ErrHandover: then it returns nil and leaves the data plane running.
func (p *Plane) Follow(ctx context.Context) error {
	select {
	case <-p.ended:
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), ErrHandover) {
			return nil
		}
		p.stop()
		<-p.ended
	}
	return p.err
}

// Close ends a data plane that was started, and detaches the tasks. Their sandboxes keep their devices.
func (p *Plane) Close() {
	p.stop()
	<-p.ended
	for _, id := range p.Tasks.Attached() {
		p.Tasks.Detach(id)
	}
}

func (p *Plane) sandboxDir(task string) string { return p.cfg.Settings.Path(datadir.Sandboxes, task) }

// Paths returns how the mesh reaches each peer, by its public key.
func (p *Plane) Paths() map[string]mesh.PeerStatus {
	paths := map[string]mesh.PeerStatus{}
	for _, s := range p.Mesh.Peers() {
		paths[s.Key.String()] = s
	}
	return paths
}
