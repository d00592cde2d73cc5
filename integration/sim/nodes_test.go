package sim

import (
	"errors"
	"fmt"
	"net"
	netrpc "net/rpc"
	"net/rpc/jsonrpc"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// nodesEnv has the socket on which the process with the managers waits for the one with the nodes.
const nodesEnv = "MESHSWARM_SIM_NODES"

// serveNodes is the process with the nodes. It obeys the process that waits on the socket at path.
func serveNodes(t *testing.T, path string) {
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	n := &Nodes{world: newWorld()}
	done := make(chan struct{})
	var sampled sync.WaitGroup
	sampled.Go(func() { n.sampler.run(done) })
	defer sampled.Wait()
	defer close(done)
	server := netrpc.NewServer()
	if err := server.Register(n); err != nil {
		t.Fatal(err)
	}
	server.ServeCodec(jsonrpc.NewServerCodec(conn)) // until the other process closes it, or ends
	if err := n.stop(); err != nil {
		t.Error(err)
	}
}

// Nodes has all simulated nodes. The process with the managers calls its exported methods.
type Nodes struct {
	world   *world
	sampler sampler
	down    *downlink

	mu     sync.Mutex
	agents []*agent
}

// Plan describes the nodes to make.
type Plan struct {
	Agents, Witnesses int
	SwarmID           string
	Downlink          float64 // bytes per second, for all nodes together
	Managers          []string
	Cert, Key         []byte // of the CA
}

// Make makes the nodes, but does not start them.
func (n *Nodes) Make(p Plan, _ *struct{}) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = &downlink{rate: p.Downlink}
	every := max(1, p.Agents/max(1, p.Witnesses))
	for i := range p.Agents {
		identity, err := p.identity(agentID(i), secrets.RoleWorker)
		if err != nil {
			return err
		}
		a := newAgent(i, identity, p.Managers, n.world, n.down)
		a.witness = p.Witnesses > 0 && i%every == 0
		n.agents = append(n.agents, a)
	}
	return nil
}

// Action is something that happens to some nodes.
type Action struct {
	Kind  string
	Nodes []int // their numbers
}

// The kinds of actions.
const (
	startNodes = "start"
	cutNodes   = "cut"  // interrupts their links
	healNodes  = "heal" // restores their links
	crashNodes = "crash"
)

// Do applies an action to nodes, to all at once.
func (n *Nodes) Do(d Action, _ *struct{}) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	errs := make([]error, len(d.Nodes))
	var all sync.WaitGroup
	for k, i := range d.Nodes {
		all.Go(func() {
			a := n.agents[i]
			switch d.Kind {
			case startNodes:
				errs[k] = a.start()
			case cutNodes:
				a.link.cut()
			case healNodes:
				a.link.heal()
			case crashNodes:
				errs[k] = a.crash()
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// Failure is a fault to inject: for every nth slot, an operation on the tasks of a service fails a number of times.
type Failure struct {
	Op, Service, Text string
	Every, Times      int
}

// Inject makes operations fail.
func (n *Nodes) Inject(f Failure, _ *struct{}) error {
	n.world.inject(f.Op, f.Service, errors.New(f.Text), f.Every, f.Times)
	return nil
}

// StartFirst allows two running tasks per slot during a service's update.
func (n *Nodes) StartFirst(service string, _ *struct{}) error {
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	n.world.startFirst[service] = true
	return nil
}

// Look returns a summary of the nodes' states.
func (n *Nodes) Look(_ struct{}, l *Look) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	l.Sessions = map[string]int{}
	for _, a := range n.agents {
		if a.stop == nil {
			continue
		}
		l.Alive++
		l.Sessions[a.session()]++
		l.Unreported += a.unreported()
	}
	l.CPU, l.Received = cpuTime(), n.down.received()
	return nil
}

// Look summarizes the nodes' states.
type Look struct {
	Alive      int
	Sessions   map[string]int // by manager; "" for nodes without a session
	Unreported int
	CPU        float64
	Received   int64 // bytes
}

// Truth returns which tasks run, and which rules were violated on the machines.
func (n *Nodes) Truth(_ struct{}, t *Truth) error {
	t.Running = n.world.tasks()
	t.Complaints, t.More = n.world.all()
	t.More -= len(t.Complaints)
	n.world.mu.Lock()
	defer n.world.mu.Unlock()
	t.Overlaps = append(t.Overlaps, n.world.overlaps...)
	t.Memory = n.sampler.read()
	return nil
}

// Truth is the state of the machines.
type Truth struct {
	Running    map[string]string // node by task
	Complaints []string
	More       int
	Overlaps   []overlap
	Memory     processMemory
}

// Assignments returns the last assignments of the witnesses, by node.
func (n *Nodes) Assignments(_ struct{}, all *map[string]state.Assignments) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	*all = map[string]state.Assignments{}
	for _, a := range n.agents {
		if a.witness {
			(*all)[a.id] = a.assignments()
		}
	}
	return nil
}

// stop stops all nodes.
func (n *Nodes) stop() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for _, a := range n.agents {
		if a.stop != nil {
			if err := a.stop(); err != nil {
				errs = append(errs, fmt.Errorf("%s ended with: %w", a.id, err))
			}
		}
	}
	return errors.Join(errs...)
}
