package sim

import (
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	product "github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// newSimulation makes managers and nodes, but does not start them.
func newSimulation(t *testing.T, o options) *simulation {
	s := &simulation{T: t, options: o, unreliable: newUnreliable(), report: newReport(o)}
	plan := Plan{Agents: o.agents, Witnesses: o.witnesses, Downlink: 1e6 * o.downlink}
	for i := range managers {
		// The addresses must remain free while a manager is down.
		addr := fmt.Sprintf("127.%d.%d.%d:2377", 2+i, os.Getpid()>>8&0xff, os.Getpid()&0xff)
		plan.Managers = append(plan.Managers, addr)
	}
	first, err := product.CreateSwarm(t.Context(), time.Now(), product.SwarmConfig{
		Spec:            product.DefaultSpec(),
		DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
		// Room for twice the tasks of the largest network, because the addresses of lost nodes' tasks remain in use.
		SubnetSize:   32 - bits.Len(uint(2*o.tasks+64)),
		DataPathPort: 51820,
		Advertise:    netip.MustParseAddrPort(plan.Managers[0]),
		Availability: swarm.NodeAvailabilityDrain,
	}, nil)
	s.must(err)
	batch, err := first.Batch(time.Now())
	s.must(err)
	cluster := batch.Ops[0].Object.(*state.Cluster)
	plan.SwarmID, plan.Cert, plan.Key = cluster.ID, cluster.RootCert, cluster.RootKey

	s.addManager(plan, first.Identity).newSwarm.Store(first)
	for len(s.managers) < managers {
		identity, err := plan.identity(state.NewID(), secrets.RoleManager)
		s.must(err)
		s.addManager(plan, identity)
	}
	s.nodes = startProcess(t)
	s.report.look, s.report.log = s.nodes.glance, func(text string) { t.Log(text) }
	s.nodes.call("Make", plan, &struct{}{})
	return s
}

func (s *simulation) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *simulation) addManager(p Plan, identity *secrets.Identity) *manager {
	i := len(s.managers)
	m := &manager{
		t:          s.T,
		id:         fmt.Sprintf("manager%d", i+1),
		addr:       netip.MustParseAddrPort(p.Managers[i]),
		dir:        s.TempDir(),
		node:       newAgent(s.agents+i, identity, p.Managers, newWorld(), &downlink{rate: p.Downlink}),
		unreliable: s.unreliable,
		log:        slog.New(slog.DiscardHandler),
	}
	m.node.facts.ControlAddr = p.Managers[i]
	if s.verbose {
		m.log = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("manager", m.id)
	}
	key, err := secrets.NewSealKey()
	s.must(err)
	m.sealer, err = secrets.NewSealer(key)
	s.must(err)
	s.managers = append(s.managers, m)
	return m
}

// identity returns a node's identity, signed by the swarm's CA.
func (p Plan) identity(id string, role secrets.Role) (*secrets.Identity, error) {
	authority, err := secrets.ParseAuthority(p.Cert, p.Key)
	if err != nil {
		return nil, err
	}
	key, csr, err := secrets.NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := authority.Sign(csr, id, p.SwarmID, role, secrets.DefaultValidity, time.Now())
	if err != nil {
		return nil, err
	}
	return secrets.NewIdentity(p.Cert, cert, key)
}

// boot starts the managers, waits until they are one quorum, and starts the nodes.
func (s *simulation) boot() {
	s.managers[0].start()
	s.until("creation of the swarm", func() error {
		if s.leading().Store().View().Cluster() == nil {
			return errors.New("no cluster object")
		}
		return nil
	})
	for _, m := range s.managers[1:] {
		spec := swarm.NodeSpec{Role: swarm.NodeRoleManager, Availability: swarm.NodeAvailabilityDrain}
		s.propose(createNode(m.node.id, spec))
		m.start()
		s.until(m.id+" joins", func() error {
			votes := func(x state.Member) bool { return x.ID == m.node.id && x.Voter }
			if !slices.ContainsFunc(s.leading().Members(), votes) {
				return errors.New("it has no vote")
			}
			return nil
		})
	}
	s.expectedTerm = s.term()
	started := 0
	for chunk := range slices.Chunk(numbersBelow(s.agents), 100) {
		var ops []state.Op
		for _, i := range chunk {
			spec := swarm.NodeSpec{Role: swarm.NodeRoleWorker, Availability: swarm.NodeAvailabilityActive,
				Labels: map[string]string{zoneLabel: zoneName(i % s.zones)}}
			ops = append(ops, createNode(agentID(i), spec))
		}
		s.propose(ops...)
		s.nodes.do(startNodes, chunk)
		started += len(chunk)
		s.nodesReady(started)
	}
}

// createNode adds a node as if it had joined.
func createNode(id string, spec swarm.NodeSpec) state.Op {
	n := &state.Node{ID: id, Role: spec.Role, Spec: spec, Status: swarm.NodeStatus{State: swarm.NodeStateUnknown}}
	state.SetProgram(&n.Description, state.Program{Level: state.Level})
	return state.Op{Action: state.Create, Object: n}
}
