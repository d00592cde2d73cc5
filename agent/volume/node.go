package volume

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Dial connects to a port of another node's mesh address.
type Dial func(ctx context.Context, to netip.AddrPort) (net.Conn, error)

// Disk reads and writes the node's volumes. Package disk describes the methods.
type Disk interface {
	WithPaths(paths map[string]string) Disk
	Describe(ctx context.Context, names []string) ([]disk.Volume, error)
	Capture(ctx context.Context, o disk.CaptureOptions, sink snapshot.Sink) (disk.Captured, error)
	Scan(ctx context.Context, names []string, sink snapshot.Sink) error
	Pause(ctx context.Context, names []string) (resume func(), err error)
	Send(ctx context.Context, conn net.Conn, o disk.SendOptions) error
	Receive(ctx context.Context, conn net.Conn, tag string, names []string) error
	Create(ctx context.Context, tag string, volumes []disk.Volume) (Incoming, error)
	OpenWAL(ctx context.Context, names []string) (WALReader, error)
	Sealed() (tags []string)
	Commit(ctx context.Context, tag string) error
	Discard(ctx context.Context, tag string) error
}

// RealDisk adapts disk.Disk to the Disk interface. Tests use a fake instead.
type RealDisk struct{ *disk.Disk }

// Create implements Disk.
func (d RealDisk) Create(ctx context.Context, tag string, volumes []disk.Volume) (Incoming, error) {
	return d.Disk.Create(ctx, tag, volumes)
}

// OpenWAL implements Disk.
func (d RealDisk) OpenWAL(ctx context.Context, names []string) (WALReader, error) {
	r, err := d.Disk.OpenWAL(ctx, names)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Incoming fills new volumes (disk.Incoming).
type Incoming interface {
	snapshot.Sink
	Seal() error
	Note() string
	Close() error
}

// Config is what a Node needs. New calls none of its functions.
type Config struct {
	NodeID string
	// Dir has a directory for each set.
	Dir  string
	Disk Disk
	// Directories is optional.
	Directories Directories
	Listen      func() (net.Listener, error)
	Dial        Dial
	// Leader asks the leader about leases, and Report reports to it.
	Leader Ask
	Report func(context.Context, state.VolumeSetReport) error
	// OffSite returns the secret that describes the off-site store of a set.
	OffSite func(ctx context.Context, setID string) ([]byte, error)
	// Save writes the assignments to disk: after a restart the node follows these, or newer ones.
	Save func() error
	// Exec runs a shell command in a task, if that is running.
	Exec func(ctx context.Context, taskID, command string) error
	// RunningSince returns when a task became healthy; zero if it is not.
	RunningSince func(taskID string) time.Time
	// Idle returns an error while a container with a volume runs.
	Idle func(ctx context.Context, name string) error
	// Remove removes a volume, and the containers of ended tasks that mount it.
	Remove func(ctx context.Context, name string) error
	// Rename gives a volume another name and further labels, and removes the containers of ended tasks that mount it.
	// It returns errors.ErrUnsupported if the engine cannot do that.
	Rename func(ctx context.Context, from, to string, labels map[string]string) error
	// Free returns the free bytes for volumes; zero if that is unknown.
	Free func() int64
	// Prefetch fetches an image, unless the node has it.
	Prefetch func(ctx context.Context, image string) error
	// Upgraded is set if this process takes over from one that has run until now.
	Upgraded bool
	// Attached returns the IDs of the tasks on the data plane. Leases are the previous agent's, in an upgrade.
	Attached func() []string
	Leases   map[string]lease.Lease
	// Now is the leases' clock; nil means lease.Now.
	Now    func() lease.Time
	Logger *slog.Logger
}

// Node does what the volume sets in a node's assignments demand.
type Node struct {
	// Fence gets its assignments from the Node. The caller runs it.
	Fence *Fence

	cfg    Config
	log    *slog.Logger
	client *http.Client
	// promises are those that this node has given as a keeper. Run sets them before it starts anything.
	promises *lease.Promises
	// runID identifies this process.
	runID    string
	contacts contacts

	mu       sync.Mutex
	assigned state.Assignments
	changed  chan struct{} // closed and replaced when one of these fields changes
	sets     map[string]*set
	lulls    lulls
}

// New returns a Node without assignments.
func New(c Config) *Node {
	if c.Now == nil {
		c.Now = lease.Now
	}
	n := &Node{
		cfg:     c,
		log:     c.Logger.With("component", "volume"),
		client:  newClient(c.Dial),
		changed: make(chan struct{}),
		sets:    map[string]*set{},
		runID:   state.NewID(),
	}
	n.contacts.dirty = make(chan struct{}, 1)
	n.Fence = NewFence(FenceConfig{
		NodeID:   c.NodeID,
		Leader:   c.Leader,
		Keeper:   n.askKeeper,
		Attached: c.Attached,
		Leases:   c.Leases,
		Now:      c.Now,
	})
	return n
}

// Assign takes new assignments, before their tasks are attached or started. It may be called before Run.
func (n *Node) Assign(a state.Assignments) {
	n.Fence.Assign(a)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.assigned = a
	n.lulls.assign(a, n.cfg.NodeID)
	n.notifyLocked()
}

func (n *Node) notifyLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// assignments returns the present assignments, and a channel that is closed when they change.
func (n *Node) assignments() (state.Assignments, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.assigned, n.changed
}

// HasSets reports whether the node takes part in a set.
func (n *Node) HasSets() bool {
	a, _ := n.assignments()
	return len(a.VolumeSets) > 0
}

// Permit returns a temporary error while a task must not start because of its volumes.
func (n *Node) Permit(t state.AssignedTask) error {
	a, _ := n.assignments()
	self := n.cfg.NodeID
	for id, s := range a.VolumeSets {
		why := ""
		switch {
		case !mounts(t, &s, a.Nodes[self].Hostname):
		case s.FormerOn(self) != nil && !s.InPlace:
			why = "another node holds them now"
		case s.Holder != self:
		case !s.Open():
			why = "they are changing nodes"
		case !n.Fence.serves(id):
			why = "neither the leader nor all nodes with their copies answer"
		}
		if why != "" {
			return worker.Temporary(reason.Errorf("waits for the volumes %s: %s", strings.Join(s.Volumes, ", "), why))
		}
	}
	return n.awaitRestore(t, a)
}

// Run follows the assignments until ctx ends. Call it once.
func (n *Node) Run(ctx context.Context) error {
	n.promises = lease.NewPromises(n.cfg.Now)
	n.loadContacts()
	defer start(context.WithoutCancel(ctx), n.keepContacts)()
	defer n.client.CloseIdleConnections()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.serve(ctx) })
	for ctx.Err() == nil {
		a, changed := n.assignments()
		for _, s := range n.newSets(a) {
			g.Go(func() error { s.run(ctx); return nil })
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return g.Wait()
}

// newSets creates and returns the sets that are not running yet: those in the assignments, and those that have left
// sealed volumes on this node's disk.
func (n *Node) newSets(a state.Assignments) (made []*set) {
	if len(a.Nodes) == 0 { // nothing is known yet
		return nil
	}
	var ids []string
	for _, tag := range n.cfg.Disk.Sealed() {
		if id, _, ok := parseTag(tag); ok {
			ids = append(ids, id)
		}
	}
	for id := range a.VolumeSets {
		ids = append(ids, id)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range ids {
		if n.sets[id] == nil {
			n.sets[id] = newSet(n, id)
			made = append(made, n.sets[id])
		}
	}
	return made
}

// forget drops a set that has ended. Run makes it again if it has come back meanwhile.
func (n *Node) forget(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.sets, id)
	n.notifyLocked()
}

// addrOf returns where another node serves its sets.
func (n *Node) addrOf(nodeID string) (netip.AddrPort, error) {
	a, _ := n.assignments()
	addr := a.Nodes[nodeID].Mesh.Addr
	if !addr.IsValid() {
		return netip.AddrPort{}, reason.Errorf("node %s is not in the mesh", nodeID)
	}
	return netip.AddrPortFrom(addr, meshport.Volumes), nil
}

// up returns those of the nodes that are in the swarm, and not down.
func (n *Node) up(ids []string) []string {
	a, _ := n.assignments()
	gone := func(id string) bool { return a.Nodes[id].ID == "" || a.Nodes[id].Down }
	return slices.DeleteFunc(slices.Clone(ids), gone)
}

// isUp reports whether a node is in the swarm, and not down.
func (n *Node) isUp(id string) bool { return len(n.up([]string{id})) > 0 }

// isKeeperDown reports whether a place is a node that is not up. The off-site store never counts as down.
func (n *Node) isKeeperDown(place string) bool { return place != state.OffSite && !n.isUp(place) }

func (n *Node) name(id string) string {
	a, _ := n.assignments()
	return cmp.Or(a.Nodes[id].Hostname, id)
}
