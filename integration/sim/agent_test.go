package sim

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// The resources of a simulated node.
const (
	nodeCPUs   = 64e9
	nodeMemory = 256 << 30
)

// agent is a simulated node: a real session client and a real worker with a simulated engine.
type agent struct {
	id       string
	identity *secrets.Identity
	managers []string // control addresses, in the order in which the node tries them
	engine   *engine
	link     *link
	facts    dispatch.Facts
	witness  bool // keeps all assignments

	stop func() error // ends the current life; nil while there is none

	mu        sync.Mutex
	client    *dispatch.Client
	worker    *worker.Worker
	connected string // the manager of its session
	last      state.Assignments
	received  int // how many assignments it has received
}

// agentID returns the ID of node i.
func agentID(i int) string { return fmt.Sprintf("node%05d", i) }

func newAgent(i int, identity *secrets.Identity, managers []string, w *world, down *downlink) *agent {
	a := &agent{id: identity.NodeID(), identity: identity, engine: newEngine(w), link: newLink(i, down)}
	for k := range managers {
		a.managers = append(a.managers, managers[(i+k)%len(managers)])
	}
	var key [32]byte
	_, _ = rand.Read(key[:])
	a.facts = dispatch.Facts{
		Description: swarm.NodeDescription{
			Hostname: a.id, Platform: swarm.Platform{OS: "linux", Architecture: "x86_64"},
			Resources: swarm.Resources{NanoCPUs: nodeCPUs, MemoryBytes: nodeMemory},
			Engine:    swarm.EngineDescription{EngineVersion: "simulated"},
		},
		MeshKey: base64.StdEncoding.EncodeToString(key[:]), MinPort: 1024,
		Endpoint: netip.AddrPortFrom(netip.IPv4Unspecified(), 51820),
	}
	state.SetProgram(&a.facts.Description, state.Program{Level: state.Level})
	return a
}

// start starts the node's agent.
func (a *agent) start() error {
	conn, err := rpc.NewClient(rpc.ClientConfig{Identity: func() *secrets.Identity { return a.identity },
		Dial: a.link.dial})
	if err != nil {
		return err
	}
	client, err := dispatch.NewClient(dispatch.ClientConfig{
		RPC: conn, Managers: func() []string { return a.managers }, Facts: func() dispatch.Facts { return a.facts },
		Handler: a, NewSet: a.newSet, Connected: a.noteConnected,
	})
	if err != nil {
		return err
	}
	// As in the product, a task is stopped only when all nodes know that it ends.
	drain := func(ctx context.Context, t state.AssignedTask) error {
		return client.WaitForIndex(ctx, t.Task.Modified)
	}
	w, err := worker.New(worker.Config{Executor: a.engine, Report: client.Report, Drain: drain})
	if err != nil {
		return err
	}
	a.mu.Lock()
	a.client, a.worker = client, w
	a.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return client.Run(ctx) })
	g.Go(func() error { return w.Run(ctx) })
	a.stop = func() error {
		a.stop = nil
		cancel()
		err := g.Wait()
		a.link.closeConns()
		return err
	}
	return nil
}

// crash ends the node like a power failure.
func (a *agent) crash() error {
	err := a.stop()
	a.engine.crash()
	return err
}

// newSet returns the product's assignment set for witnesses. The other nodes keep only their own tasks, because
// decoding and storing what a thousand nodes get about each other's tasks would need a thousand machines.
func (a *agent) newSet() dispatch.AssignmentSet {
	if a.witness {
		return assign.NewSet()
	}
	return &ownTasks{}
}

// ownTasks is the assignment set of a node that ignores everything but its own tasks.
type ownTasks struct{ own state.Assignments }

// Share implements dispatch.AssignmentSet.
func (*ownTasks) Share([]byte) error { return nil }

// Apply implements dispatch.AssignmentSet.
func (b *ownTasks) Apply(d state.Delta) (state.Assignments, error) {
	b.own = assign.Patch(b.own, d)
	return b.own, nil
}

// Assign implements dispatch.Handler.
func (a *agent) Assign(as state.Assignments, inForce func()) {
	inForce()
	a.mu.Lock()
	concernsTasks := assign.ConcernsTasks(a.last, as)
	a.last = as
	a.received++
	w := a.worker
	a.mu.Unlock()
	if concernsTasks { // as in the product
		w.Assign(as.Tasks)
	}
}

// Volumes implements dispatch.Handler.
func (a *agent) Volumes(context.Context, state.VolumeRequest) (state.VolumeAnswer, error) {
	return state.VolumeAnswer{}, errors.ErrUnsupported
}

// Logs implements dispatch.Handler.
func (a *agent) Logs(context.Context, dispatch.LogRequest) (io.ReadCloser, error) {
	return nil, errors.New("simulated tasks have no output")
}

func (a *agent) noteConnected(addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.connected = addr
	if addr != "" {
		a.worker.ReportAll() // as in the product
	}
}

// session returns the manager that the node has a session with, or "".
func (a *agent) session() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.connected
}

// unreported returns the number of statuses that no manager has received yet.
func (a *agent) unreported() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.client.Unreported()
}

// assignments returns the node's last assignments.
func (a *agent) assignments() state.Assignments {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last
}
