package agent

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/internal/dataplane"
	"github.com/meshswarm/meshswarm/agent/manager"
)

// stopper stops what a node runs (task.Worker).
type stopper interface {
	Stop(ctx context.Context) error
}

// memberBackend answers the API for one membership, and ends it. The daemon passes the calls of api.LocalNode on to it.
type memberBackend struct {
	settings    config.Settings
	member      *member
	assignments *dataplane.Assignments
	worker      stopper
	executor    remover
	volumes     interface {
		UnmountAll(ctx context.Context, connected bool) error
	}
	// IsManager reports whether the node is a manager; cluster is the swarm as that manager sees it, nil while none
	// runs.
	isManager func() bool
	cluster   func() *manager.Cluster
	// problem is why a manager does not run, empty if it does.
	problem func() string
	client  manager.Caller
	// connected reports whether the node has a session with the leader.
	connected func() bool
	// ports are the published ports that the node cannot serve, with the reasons.
	ports func() map[string]string
	// disconnect keeps containers of `docker run --network` alive when the swarm's networks go away.
	disconnect func()
	// announceLeaving tells the leader that this node is about to stop.
	announceLeaving func()
	// stopByHand stops the containers that are no tasks, and would have no engine after the node's end; it may be nil.
	stopByHand func(ctx context.Context) error
	// end stops the node; the cause decides what happens afterwards.
	end func(cause error)

	// ping checks the container engine; silence is how long it may fail to answer while tasks are being stopped.
	ping    func(ctx context.Context) error
	silence time.Duration
	// proxyError returns why the HTTP proxy makes no connections; it may be nil.
	proxyError func() string

	mu       sync.Mutex
	err      string // why the node is not active
	waitsFor string // what its end is waiting for
}

// Status describes the node as a member of its swarm.
func (b *memberBackend) Status() api.Status {
	b.mu.Lock()
	problem, waits := b.err, b.waitsFor
	b.mu.Unlock()
	problem = cmp.Or(problem, b.problem())
	st := api.Status{
		State:       swarm.LocalNodeStateActive,
		NodeID:      b.member.identity.NodeID(),
		NodeAddr:    b.settings.Advertised().Addr().String(),
		Hostname:    b.settings.Name(),
		PublishAddr: b.settings.Publish,
		ListenAddr:  b.settings.Listen.Addr(),
		Manager:     b.isManager(),
		Error:       problem,
		WaitsFor:    waits,
		NoLeader:    !b.connected(),
		PortErrors:  b.ports(),
	}
	if st.NoLeader && b.proxyError != nil {
		st.ProxyError = b.proxyError()
	}
	if problem != "" {
		st.State = swarm.LocalNodeStateError
	}
	for id, n := range b.assignments.Get().Nodes {
		if n.ControlAddr != "" {
			st.Managers = append(st.Managers, swarm.Peer{NodeID: id, Addr: n.ControlAddr})
		}
	}
	slices.SortFunc(st.Managers, func(x, y swarm.Peer) int { return cmp.Compare(x.NodeID, y.NodeID) })
	return st
}

// fail sets the reason why the node does not work; empty if it works again.
func (b *memberBackend) fail(problem string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = problem
}

// Cluster returns the swarm as this manager sees it; false if the node is no manager, or has no state yet.
func (b *memberBackend) Cluster() (api.Cluster, bool) {
	m := b.cluster()
	if m == nil || m.Store().View().Cluster() == nil {
		return nil, false
	}
	return m, true
}

// setWaitsFor records what the end of the node or of its membership is waiting for; empty when it is over.
func (b *memberBackend) setWaitsFor(what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waitsFor = what
}
