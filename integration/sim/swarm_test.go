package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

const managers = 3

// simulation is a whole swarm, whose managers are in this process.
type simulation struct {
	*testing.T
	options
	unreliable *unreliable
	nodes      *process
	managers   []*manager
	services   []service
	report     *report
	past       []*audit // of earlier lives
}

// newSimulation makes managers and nodes, but does not start them.
func newSimulation(t *testing.T, o options) *simulation {
	s := &simulation{T: t, options: o, unreliable: newUnreliable(), report: newReport(o)}
	log := slog.New(slog.DiscardHandler)
	if o.verbose {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	authority := secretstest.Authority(t)
	dir := t.TempDir()
	var addrs []string
	for i := range managers {
		// The addresses must remain free while a manager is down.
		m := &manager{
			t: t, id: fmt.Sprintf("manager%d", i+1),
			addr: fmt.Sprintf("127.%d.%d.%d:2377", 2+i, os.Getpid()>>8&0xff, os.Getpid()&0xff),
			dir:  filepath.Join(dir, fmt.Sprintf("manager%d", i+1)), sealer: rafttest.NewSealer(),
			unreliable: s.unreliable,
			conns:      2*o.agents + 100, slack: time.Duration(o.slack),
			log: log.With("node", fmt.Sprintf("manager%d", i+1)),
		}
		m.identity = secretstest.Identity(t, authority, m.id, secrets.RoleManager)
		s.managers = append(s.managers, m)
		addrs = append(addrs, m.addr)
	}
	first := s.firstBatch(authority)
	s.managers[0].first = &first
	key, err := authority.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	s.nodes = startProcess(t)
	s.report.look, s.report.log = s.nodes.glance, func(text string) { t.Log(text) }
	s.nodes.call("Make", Plan{o.agents, o.witnesses, o.slack, 1e6 * o.downlink, addrs, authority.CertPEM(), key},
		&struct{}{})
	return s
}

// firstBatch returns the swarm's first log entry, like that of package agent. Its subnets are large enough for the
// tasks.
func (s *simulation) firstBatch(authority *secrets.Authority) state.Batch {
	key, err := authority.KeyPEM()
	if err != nil {
		s.Fatal(err)
	}
	history := int64(5)
	spec := swarm.Spec{Annotations: swarm.Annotations{Name: "default"},
		Orchestration: swarm.OrchestrationConfig{TaskHistoryRetentionLimit: &history}}
	return state.Batch{Time: time.Now(), Ops: []state.Op{
		{Action: state.Create, Object: &state.Cluster{
			ID: secretstest.SwarmID, Spec: spec, RootCert: authority.CertPEM(), RootKey: key, DataPathPort: 51820,
			DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
			// Room for twice the tasks of the largest network, because the addresses of lost nodes' tasks remain in
			// use.
			SubnetSize: 32 - bits.Len(uint(2*s.tasks+64)),
			MeshSubnet: netip.MustParsePrefix("100.96.0.0/11"),
		}},
		{Action: state.Create, Object: &state.Network{ID: "ingress-network", Spec: swarm.NetworkSpec{
			Annotations: swarm.Annotations{Name: "ingress"}, DriverConfiguration: &swarm.Driver{Name: "overlay"},
			Ingress: true, Scope: "swarm",
		}}},
	}}
}

// boot starts the managers, makes them one quorum, and starts the nodes.
func (s *simulation) boot() {
	for _, m := range s.managers {
		m.start()
	}
	for _, m := range s.managers[1:] {
		s.until("manager joins", func() error {
			l := s.leader()
			if l == nil {
				return errors.New("no leader")
			}
			ctx, cancel := context.WithTimeout(s.Context(), 15*time.Second)
			defer cancel()
			return l.raft.AddManager(ctx, m.id, m.addr)
		})
	}
	s.until("creation of the swarm", func() error {
		if l := s.leader(); l == nil || l.store.View().Cluster() == nil {
			return errors.New("no cluster object")
		}
		return nil
	})
	for chunk := range slices.Chunk(numbersBelow(s.agents), 200) {
		var ops []state.Op
		for _, i := range chunk {
			n := &state.Node{
				ID: agentID(i), Role: swarm.NodeRoleWorker,
				Spec:   swarm.NodeSpec{Role: swarm.NodeRoleWorker, Availability: swarm.NodeAvailabilityActive},
				Status: swarm.NodeStatus{State: swarm.NodeStateUnknown},
			}
			n.Spec.Labels = map[string]string{zoneLabel: zoneName(i % s.zones)}
			ops = append(ops, state.Op{Action: state.Create, Object: n})
		}
		s.propose(ops...)
	}
	started := 0
	for chunk := range slices.Chunk(numbersBelow(s.agents), 100) {
		s.nodes.do(startNodes, chunk)
		started += len(chunk)
		s.nodesReady(started)
	}
}

// stop ends everything that still runs, and reports errors.
func (s *simulation) stop() {
	s.nodes.stop()
	for _, m := range s.managers {
		if err := m.kill(); err != nil {
			s.Errorf("%s ended with: %v", m.id, err)
		}
	}
}

// leader returns the life of the manager that considers itself the leader, or nil.
func (s *simulation) leader() *life {
	for _, m := range s.managers {
		if l := m.alive(); l != nil && l.raft.IsLeader() {
			return l
		}
	}
	return nil
}

// leading waits for a leader, and returns it.
func (s *simulation) leading() (l *life) {
	s.Helper()
	s.until("a leader", func() error {
		l = s.leader()
		if l == nil {
			return errors.New("no manager leads")
		}
		return nil
	})
	return l
}

// propose changes the store through the leader. If the leader is lost meanwhile, the change may have been made or not,
// so it is no error if an object to be created exists.
func (s *simulation) propose(ops ...state.Op) {
	s.Helper()
	open := false
	s.until("propose", func() error {
		err := s.tryPropose(ops...)
		if open && errors.Is(err, state.ErrExists) {
			return nil
		}
		open = open || err != nil
		return err
	})
}

func (s *simulation) tryPropose(ops ...state.Op) error {
	l := s.leader()
	if l == nil {
		return errors.New("no leader")
	}
	ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
	defer cancel()
	_, err := l.raft.Propose(ctx, state.Batch{Ops: ops, Time: time.Now()})
	return err
}

// change updates a service like a user, to the given spec version.
func (s *simulation) change(id string, version uint64, f func(*swarm.ServiceSpec)) {
	s.Helper()
	s.until("update service", func() error {
		l := s.leader()
		if l == nil {
			return errors.New("no leader")
		}
		old := l.store.View().Service(id)
		if old.SpecVersion == version {
			return nil // a leader that was lost meanwhile has made the change
		}
		next := old.Clone()
		f(&next.Spec)
		next.SpecVersion = version
		next.PreviousSpec, next.UpdateStatus = &old.Spec, nil
		return s.tryPropose(
			state.Op{Action: state.Update, Object: next, Expected: old.Modified, SpecChange: true},
			state.Op{Action: state.Create, Object: revision(next)},
		)
	})
}

func revision(s *state.Service) *state.Revision {
	return &state.Revision{ServiceID: s.ID, SpecVersion: s.SpecVersion, Spec: s.Spec.TaskTemplate,
		Endpoint: s.Spec.EndpointSpec}
}

// nodesReady waits until this number of nodes are ready and have a session with the leader.
func (s *simulation) nodesReady(n int) {
	s.Helper()
	s.until(fmt.Sprintf("%d nodes ready", n), func() error {
		l := s.leader()
		if l == nil {
			return errors.New("no leader")
		}
		ready := 0
		for _, node := range l.store.View().Nodes() {
			if node.Status.State == swarm.NodeStateReady {
				ready++
			}
		}
		_, addr := l.raft.Leader()
		sessions := s.nodes.look().Sessions[addr]
		if ready < n || sessions < n {
			return fmt.Errorf("%d nodes are ready, %d have a session", ready, sessions)
		}
		return nil
	})
}

// lazy is an error whose text is computed only when it is read: most errors in until are never read.
type lazy func() string

// Error implements error.
func (l lazy) Error() string { return l() }

// until calls try until it returns nil, or patience is over.
func (s *simulation) until(what string, try func() error) {
	s.Helper()
	for deadline := time.Now().Add(s.patience); ; time.Sleep(5 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.Logf("until then:\n%s", s.report.table())
			s.Fatalf("%s: %v", what, err)
		}
	}
}
