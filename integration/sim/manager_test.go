package sim

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	product "github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// manager is one of the swarm's managers, over several lives.
type manager struct {
	t          testing.TB
	id         string // its name in messages
	addr       netip.AddrPort
	dir        string
	node       *agent // holds its session; it is drained, and so gets no tasks
	sealer     *secrets.Sealer
	unreliable *unreliable
	log        *slog.Logger
	newSwarm   atomic.Pointer[product.NewSwarm] // set until this manager has created the swarm

	mu   sync.Mutex
	life *life // nil while it is down
}

// life is a manager from its start to its end.
type life struct {
	*product.Cluster
	audit    *audit
	metrics  *prometheus.Registry
	listener net.Listener
	wait     func() error
}

// start starts the manager with the content of its disk.
func (m *manager) start() {
	m.t.Helper()
	l, err := m.run()
	if err != nil {
		m.t.Fatalf("start %s: %v", m.id, err)
	}
	m.mu.Lock()
	m.life = l
	m.mu.Unlock()
}

func (m *manager) run() (*life, error) {
	l := &life{audit: newAudit(m.id, m.unreliable), metrics: prometheus.NewRegistry()}
	identity := func() *secrets.Identity { return m.node.identity }
	client, err := rpc.NewClient(rpc.ClientConfig{Identity: identity})
	if err != nil {
		return nil, err
	}
	instance, err := product.New(product.Config{
		NodeID:         m.node.id,
		Listen:         m.addr,
		Advertise:      m.addr,
		ListenControl:  func(string) (net.Listener, error) { return l.listener, nil },
		Dir:            m.dir,
		Sealer:         m.sealer,
		Identity:       identity,
		Lock:           func(secrets.Lock) error { return nil },
		Client:         client,
		Managers:       func() []string { return m.node.managers },
		Forwarded:      http.NotFoundHandler(),
		NewSwarm:       m.newSwarm.Load,
		Joined:         func() error { m.newSwarm.Store(nil); return nil },
		DialPeer:       func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, errors.ErrUnsupported },
		DialACME:       func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
		Loopback:       true,
		ClusterVolumes: noClusterVolumes{},
		Logger:         m.log,
		Registry:       l.metrics,
	})
	if err != nil {
		return nil, err
	}
	l.Cluster = instance.Cluster()
	l.listener, err = rpc.Listen(m.addr.String())
	if err != nil {
		return nil, err
	}
	g, ctx := errgroup.WithContext(context.Background())
	g.Go(func() error {
		defer client.Close()
		return instance.Run(ctx, func() {})
	})
	g.Go(func() error { return l.Store().Follow(ctx, l.audit.begin, l.audit.commits) })
	l.wait = g.Wait
	return l, m.node.start()
}

type noClusterVolumes struct{}

// Lead implements manager.ClusterVolumes.
func (noClusterVolumes) Lead(
	context.Context, *state.Store, state.Propose,
	func(context.Context, string, string) ([]string, error),
) error {
	return nil
}

// alive returns the current life, or nil.
func (m *manager) alive() *life {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.life
}

// kill ends the current life by closing its control port, so that it has no chance to hand over its leadership.
func (m *manager) kill() error {
	m.mu.Lock()
	l := m.life
	m.life = nil
	m.mu.Unlock()
	if l == nil {
		return nil
	}
	m.unreliable.lose([]string{m.node.id})
	m.node.link.cut()
	defer m.node.link.heal()
	_ = l.listener.Close()
	err := l.wait()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	return errors.Join(err, m.node.stop())
}

// term returns the leader's term in Raft.
func (s *simulation) term() int {
	families, err := s.leading().metrics.Gather()
	for _, f := range families {
		if f.GetName() == "meshswarm_raft_term_count" {
			return int(f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	s.Fatalf("the metrics have no term: %v", err)
	return 0
}
