package netstack

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// DefaultMTU is the MTU of the mesh and the links: 1500 less WireGuard's overhead over IPv6.
const DefaultMTU = packet.DefaultMTU

// Config is what a Netstack needs. All fields may be zero.
type Config struct {
	// MTU is that of the mesh and of the links, where a path has no other; zero is DefaultMTU.
	MTU int
	// PublishAddr is where published ports listen; zero is all addresses.
	PublishAddr netip.Addr
	// Resolvers are the host's name servers; nil is those of /etc/resolv.conf.
	Resolvers []netip.AddrPort
	// PortsChanged is called when either of its arguments has changed. errors maps the published ports that cannot be
	// opened ("tcp/80") to the reason. elsewhere lists the ports that are published only on addresses of other hosts.
	// It must not block.
	PortsChanged func(errors map[string]string, elsewhere []string)
	Logger       *slog.Logger
	// Registry gets the metrics.
	Registry prometheus.Registerer
	// NoOffloads makes the kernel segment packets, and compute their checksums, before a TUN device passes them on.
	NoOffloads bool
	// Egress connects tasks to addresses outside of the overlay networks; nil is the host's own sockets.
	Egress Egress
	// PathMTU returns the size of the largest packet that can reach another node, given its mesh address, as far as the
	// host knows. 0 is MTU. It is called twice a second while there are large packets.
	PathMTU func(node netip.Addr) int
	// Reachable reports whether another node, given its mesh address, answers at present. New flows to VIPs and
	// published ports prefer such nodes. nil means that all nodes answer.
	Reachable func(node netip.Addr) bool
	// Fenced reports whether a task is cut off from the network at this moment, as when the lease of its volume has
	// expired. It is called for each packet from or to a task, and for each piece of data of a kernel socket, so a
	// process that was suspended forwards nothing on outdated knowledge. nil means that no task is fenced.
	Fenced func(taskID string) bool
	// Sockets provides the sockets of published ports.
	Sockets Sockets
	// Budget limits the memory of connections and flows. A node shares it with its sites. nil is a budget of 4 GiB.
	Budget *budget.Account
	// Gates count the clients of published ports and VIPs, and make them wait. Their services are those of
	// Port.ServiceID and Tables.Services.
	Gates *gate.Set
}

// Sockets returns the socket that an earlier process has left for an address, or else the result of open.
type Sockets interface {
	Listen(network, addr string, open func() (net.Listener, error)) (net.Listener, error)
	ListenPacket(network, addr string, open func() (net.PacketConn, error)) (net.PacketConn, error)
}

// Netstack is a node's data plane. All methods are safe for concurrent use.
type Netstack struct {
	tabs   atomic.Pointer[tables]
	fabric *fabric
	proxy  *proxy
	// predecessors are the stacks of earlier processes; the list is set before Run.
	// successor is the process that receives this stack's packets after HandOver.
	predecessors predecessors
	successor    atomic.Pointer[successor]

	mu sync.Mutex // one SetTables at a time
}

// New checks cfg. It opens nothing.
func New(cfg Config) (*Netstack, error) {
	cfg.MTU = cmp.Or(cfg.MTU, DefaultMTU)
	if cfg.MTU < 1280 || cfg.MTU > packet.MaxSize {
		return nil, errors.New("netstack: MTU must be between 1280 and 65535")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	n := &Netstack{}
	n.tabs.Store(compile(&Tables{}))
	var err error
	if n.proxy, err = newProxy(cfg, n.tabs.Load); err != nil {
		return nil, err
	}
	n.proxy.toTask = n.stackToTask
	n.proxy.isTask = func(a netip.Addr) bool { return n.fabric.link(a) != nil }
	n.fabric = newFabric(cfg, n.tabs.Load, n.proxy)
	n.fabric.socketFiles.limit = openFileLimit() / socketFileShare
	n.fabric.socketFiles.budget = n.proxy.budget
	n.proxy.link, n.proxy.filterOf = n.fabric.link, n.filterOf
	return n, nil
}

// Run moves packets until ctx ends.
func (n *Netstack) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.proxy.run(ctx, n.fromStack) })
	g.Go(func() error {
		<-n.proxy.begun // packets wait in the links until the stack can take them
		return n.fabric.run(ctx)
	})
	for _, old := range n.predecessors {
		g.Go(func() error { return old.run(ctx, n.fromStack) })
	}
	err := g.Wait()
	if next := n.successor.Load(); next != nil {
		_ = next.conn.Close()
	}
	return err
}

// SetTables replaces all tables at once. The caller must not change t afterwards.
func (n *Netstack) SetTables(t *Tables) {
	n.mu.Lock()
	defer n.mu.Unlock()
	next := compile(t)
	next.inherit(n.tabs.Load())
	last := n.tabs.Swap(next)
	n.fabric.changed(last, next)
	n.proxy.apply()
	n.predecessors.changed(last, next)
	n.applyLists()
}

// Attach connects a task to a network. It closes an earlier link of the same task in the same network. Attach owns the
// file, even if it fails. Packets of the link are dropped until SetTables has brought its network.
func (n *Netstack) Attach(cfg LinkConfig) (*Link, error) { return n.fabric.attach(cfg) }

// Device returns the port to the mesh. It is closed by its reader, or when Run ends.
func (n *Netstack) Device() tun.Device { return n.fabric.mesh }
