package swarmtest

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/secrets"
)

// The ports of each machine. apiPort stands for its socket.
const controlPort, apiPort, meshPort = 2377, 2375, 51820

// Node is a machine of the swarm. Its disk and its containers outlive its agent.
type Node struct {
	Name, ID string
	// Network is the machine's link. While it is stalled, the agent seems to hang: nothing passes, but the kernel still
	// accepts connections and acknowledges data. While it is cut, the machine is silent.
	Network *Fault
	// Engine affects each call of the container engine. Containers keep running.
	Engine *Fault
	// Disk affects volumes and Raft's writes. While it is cut, volumes fail, and Raft's writes hang.
	Disk *Fault

	swarm    *Swarm
	dir      string
	host     *host
	engine   *engine
	disk     *memoryDisk
	identity *secrets.Identity
	meshKey  string
	newSwarm atomic.Pointer[manager.NewSwarm] // on the first manager, until it has created the swarm
	agent    atomic.Pointer[agent]            // nil while none runs
	stop     context.CancelFunc
	ended    chan struct{} // closed when the last agent has ended
	booted   time.Time     // zero while the machine is off
}

func (s *Swarm) newNode(name string) *Node {
	dir := filepath.Join(s.dir, fmt.Sprint("machine", len(s.machines)))
	n := &Node{Name: name, swarm: s, dir: dir, meshKey: newMeshKey()}
	n.Engine = newFault(func(what string) { n.note("the engine %s", what) })
	n.Disk = newFault(func(what string) { n.note("the disk %s", what) })
	n.Network = newFault(func(what string) {
		n.note("the network %s", what)
		s.network.change(func() {})
		s.noteReachability()
	})
	n.host = &host{addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(len(s.machines) + 1)}), fault: n.Network}
	n.engine = newEngine(n)
	n.disk = newMemoryDisk(n.Disk, func() {
		if a := n.agent.Load(); a != nil {
			a.facts.VolumesChanged()
		}
	})
	s.Must(os.Mkdir(n.dir, 0o700))
	s.Nodes = append(s.Nodes, n)
	s.machines = append(s.machines, n)
	return n
}

func newMeshKey() string {
	var key [32]byte
	_, _ = rand.Read(key[:])
	return base64.StdEncoding.EncodeToString(key[:])
}

// createSwarm gives the first manager its identity.
func (n *Node) createSwarm(ctx context.Context) error {
	created, err := manager.CreateSwarm(ctx, time.Now(), manager.SwarmConfig{
		Spec:            manager.DefaultSpec(),
		DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.128.0.0/9")},
		SubnetSize:      manager.DefaultSubnetSize,
		DataPathPort:    meshPort,
		Advertise:       n.addr(controlPort),
		Availability:    "active",
	}, nil)
	if err != nil {
		return err
	}
	n.newSwarm.Store(created)
	n.identity, n.ID = created.Identity, created.Identity.NodeID()
	return nil
}

// join gets the node's identity from a manager.
func (n *Node) join(ctx context.Context, through *Node, token string) error {
	sockets := n.swarm.network.open(n.host)
	defer sockets.close()
	trusted := func() *secrets.Identity { return through.identity } // an anonymous call uses only its CA
	client, err := rpc.NewClient(rpc.ClientConfig{Identity: trusted, Dial: sockets.dialTCP})
	if err != nil {
		return err
	}
	key, csr, err := secrets.NewKey()
	if err != nil {
		return err
	}
	request := rpc.JoinRequest{Token: token, CSR: csr, Hostname: n.Name, ControlAddr: n.addr(controlPort).String()}
	var answer rpc.JoinResponse
	addr := through.addr(controlPort).String()
	if err := client.CallAnonymous(ctx, addr, rpc.PathJoin, request, &answer); err != nil {
		return err
	}
	n.ID = answer.NodeID
	n.identity, err = secrets.NewIdentity(answer.Roots, answer.Certificate, key)
	return err
}

// Start powers the machine on, and starts its agent unless that is running.
func (n *Node) Start() {
	if n.Running() {
		return
	}
	n.awaitEnd()
	if n.booted.IsZero() {
		const bootTime = 10 * time.Second
		n.booted = time.Now().Add(-bootTime)
	}
	n.note("the agent starts")
	booted := n.booted
	ctx, stop := context.WithCancel(context.Background())
	n.stop = stop
	a, err := newAgent(ctx, n, func() lease.Time { return lease.Time(time.Since(booted)) })
	n.swarm.Must(err)
	n.agent.Store(a)
	n.swarm.noteReachability()
	n.ended = make(chan struct{})
	go func() {
		defer close(n.ended)
		if err := a.run(ctx); ctx.Err() == nil {
			n.swarm.Errorf("the agent of %s has ended: %v", n.Name, err)
		}
	}()
}

// Kill ends the agent like SIGKILL: its connections are closed, its ports refuse new ones, and its containers run on.
func (n *Node) Kill() {
	a := n.agent.Swap(nil)
	if a == nil {
		return
	}
	n.note("the agent dies")
	n.stop()
	a.sockets.close()
	n.swarm.noteReachability()
}

// PowerOff makes the machine fall silent, and ends its agent and its containers.
func (n *Node) PowerOff() {
	n.note("the power fails")
	n.swarm.network.change(func() { n.host.off = true })
	n.Kill()
	n.engine.powerOff()
	n.booted = time.Time{}
}

// Read returns the last write that the node's disk has in a volume, or in a directory of the machine.
func (n *Node) Read(source string) Write { return n.swarm.parseWrite(n.disk.content(source)) }

// Written returns the time of that write, or zero.
func (n *Node) Written(source string) time.Time { return n.Read(source).Time }

// Running reports whether the node's agent runs.
func (n *Node) Running() bool { return n.agent.Load() != nil }

// Received returns how many bytes the machine has received from control ports.
func (n *Node) Received() int {
	n.swarm.network.mu.Lock()
	defer n.swarm.network.mu.Unlock()
	return n.host.received
}

// Follows reports whether the node has a session with a manager.
func (n *Node) Follows(leader *Node) bool {
	a := n.agent.Load()
	return a != nil && a.connected.Load() && a.session.Leader() == leader.addr(controlPort).String()
}

func (n *Node) String() string { return n.Name }

// cluster returns the swarm as the node's manager sees it, or nil.
func (n *Node) cluster() *manager.Cluster {
	if a := n.agent.Load(); a != nil {
		return a.supervisor.Cluster()
	}
	return nil
}

// awaitEnd waits until a killed agent has closed its files.
func (n *Node) awaitEnd() {
	if n.ended != nil {
		<-n.ended
	}
}

func (n *Node) addr(port uint16) netip.AddrPort { return netip.AddrPortFrom(n.host.addr, port) }

func (n *Node) note(format string, args ...any) {
	n.swarm.Notef("%s: %s", n.Name, fmt.Sprintf(format, args...))
}
