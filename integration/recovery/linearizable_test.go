package recovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/raft/rafttest"
)

// faults is how many faults the leaders of TestLinearizable have.
const faults = 5

// TestLinearizable: clients write and read through all managers with Docker's API, while leaders are killed, stopped
// and disconnected. The responses are linearizable, no acknowledged change is lost, no address, port or slot has two
// owners, and in the end all managers have the same state.
func TestLinearizable(t *testing.T) {
	skiptest.NotInCI(t)
	lab.ExpectProblem(t, health.CodeTasksMissing) // its services are only records, and fit on no node
	s := lab.NewMachines(t, 3)
	s.Swarm(3)
	h := rafttest.NewHistory()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var clients sync.WaitGroup
	for id := range 6 {
		clients.Go(func() {
			c := &reader{id: id, s: s, h: h, rng: rand.New(rand.NewPCG(uint64(id), uint64(time.Now().UnixNano())))}
			for ctx.Err() == nil {
				c.step()
			}
		})
	}
	made := &allocations{s: s}
	clients.Go(func() { made.grow(ctx) })
	for round := range faults {
		injectFault(s, round)
		answers, services := h.Len(), made.acknowledged.Load()
		lab.Eventually(t, time.Minute, "responses after the last fault", func() error {
			n := h.Len() - answers
			m := made.acknowledged.Load() - services
			if n < 20 || m < 1 {
				return fmt.Errorf("%d responses, %d services", n, m)
			}
			return nil
		})
	}
	stop()
	clients.Wait()
	h.Check(t)
	t.Logf("%d responses, %d services", h.Len(), len(made.services))
	made.check(t)
	sameState(s, 3)
}

// leader returns the number of the leading node, and waits for one that is not except.
func leader(s *lab.Machines, except int) (leader int) {
	s.T.Helper()
	lab.Eventually(s.T, time.Minute, "a leader", func() error {
		failures := []error{errors.New("no manager knows the leader")}
		for _, n := range s.Nodes {
			if n.Number == except {
				continue
			}
			ctx, cancel := context.WithTimeout(s.T.Context(), 3*time.Second)
			nodes, err := n.API.NodeList(ctx, swarm.NodeListOptions{})
			cancel()
			failures = append(failures, err)
			for _, x := range nodes {
				if x.ManagerStatus == nil || !x.ManagerStatus.Leader {
					continue
				}
				if _, err := fmt.Sscanf(x.Description.Hostname, "node%d", &leader); err == nil && leader != except {
					return nil
				}
			}
		}
		return errors.Join(failures...)
	})
	return leader
}

// injectFault makes the leader fail in one way, until the others have elected another one.
func injectFault(s *lab.Machines, round int) {
	s.T.Helper()
	victim := leader(s, 0)
	switch round % 3 {
	case 0:
		s.Signal(victim, syscall.SIGSTOP)
		defer s.Signal(victim, syscall.SIGCONT)
	case 1:
		s.PlugCable(victim, false)
		defer s.PlugCable(victim, true)
	case 2:
		s.Kill(victim)
		defer func() {
			if out, err := s.Up(victim); err != nil {
				s.T.Errorf("start node%d again: %v %s", victim, err, out)
			}
		}()
	}
	leader(s, victim)
}

// reader is a client of all managers. It writes configs, whose names cannot be the beginning of an ID. The content is
// the written value, and is never the same twice.
type reader struct {
	id, n int
	s     *lab.Machines
	h     *rafttest.History
	rng   *rand.Rand
}

func (r *reader) step() {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	through := func() *client.Client { return r.s.Nodes[r.rng.IntN(len(r.s.Nodes))].API }
	name, id, node := fmt.Sprint("key-", r.rng.IntN(3)), "", through()
	value, ok := r.h.Read(r.id, name, func() (string, bool) {
		c, _, err := node.ConfigInspectWithRaw(ctx, name)
		id = c.ID
		return string(c.Spec.Data), err == nil || cerrdefs.IsNotFound(err)
	})
	if !ok {
		<-time.After(20 * time.Millisecond) // a dead node refuses at once
		return
	}
	if r.rng.IntN(3) == 0 {
		return
	}
	node = through()
	if value != "" {
		r.h.Change(r.id, name, value, "", func() rafttest.Outcome { return outcomeOf(node.ConfigRemove(ctx, id)) })
		return
	}
	r.n++
	fresh := fmt.Sprintf("v%d-%d", r.id, r.n)
	r.h.Change(r.id, name, "", fresh, func() rafttest.Outcome {
		_, err := node.ConfigCreate(ctx,
			swarm.ConfigSpec{Name: name, Data: []byte(fresh)})
		return outcomeOf(err)
	})
}

func outcomeOf(err error) rafttest.Outcome {
	switch {
	case err == nil:
		return rafttest.Done
	case cerrdefs.IsNotFound(err), cerrdefs.IsConflict(err):
		return rafttest.Refused
	case strings.Contains(err.Error(), "does not have a leader"),
		strings.Contains(err.Error(), "Cannot connect to the Docker daemon"):
		return rafttest.Never
	}
	return rafttest.Open
}

// allocations creates services. Each gets addresses, slots and a port, but no node.
type allocations struct {
	s            *lab.Machines
	services     []string // the acknowledged ones
	acknowledged atomic.Int32
}

func (h *allocations) grow(ctx context.Context) {
	two := uint64(2)
	for i := 0; ctx.Err() == nil; i++ {
		made, err := h.s.Nodes[i%len(h.s.Nodes)].API.ServiceCreate(ctx, swarm.ServiceSpec{
			Name: fmt.Sprint("s", i),
			TaskTemplate: swarm.TaskSpec{
				ContainerSpec: &swarm.ContainerSpec{Image: images.Probe},
				Placement:     &swarm.Placement{Constraints: []string{"node.labels.nowhere==true"}},
			},
			Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &two}},
			EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}},
		}, swarm.ServiceCreateOptions{})
		if err == nil {
			h.services = append(h.services, made.ID)
			h.acknowledged.Add(1)
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// check looks for acknowledged services that are missing, and for resources with two owners.
func (h *allocations) check(t *testing.T) {
	t.Helper()
	node := h.s.Nodes[0].API
	lab.Eventually(t, time.Minute, "every task with its addresses", func() error {
		services, err := node.ServiceList(t.Context(), swarm.ServiceListOptions{})
		if err != nil {
			return err
		}
		tasks, err := node.TaskList(t.Context(), swarm.TaskListOptions{})
		if err != nil {
			return err
		}
		there, owners := map[string]bool{}, map[string]string{}
		own := func(owner, what string) {
			if other, taken := owners[what]; taken {
				t.Fatalf("%s belongs to %s and to %s", what, other, owner)
			}
			owners[what] = owner
		}
		for _, s := range services {
			there[s.ID] = true
			for _, p := range s.Endpoint.Ports {
				own("service "+s.ID, fmt.Sprintf("port %d/%s", p.PublishedPort, p.Protocol))
			}
			for _, v := range s.Endpoint.VirtualIPs {
				own("service "+s.ID, "address "+strings.Split(v.Addr, "/")[0])
			}
			if len(s.Endpoint.Ports) != 1 || len(s.Endpoint.VirtualIPs) != 1 {
				return fmt.Errorf("service %s has no port or no address", s.Spec.Name)
			}
		}
		for _, id := range h.services {
			if !there[id] {
				t.Fatalf("service %s was acknowledged and is missing", id)
			}
		}
		for _, x := range tasks {
			own("task "+x.ID, fmt.Sprintf("slot %d of %s", x.Slot, x.ServiceID))
			for _, n := range x.NetworksAttachments {
				for _, a := range n.Addresses {
					own("task "+x.ID, "address "+strings.Split(a, "/")[0])
				}
			}
		}
		if len(tasks) != 2*len(services) {
			return fmt.Errorf("%d tasks of %d services with two replicas each", len(tasks), len(services))
		}
		return nil
	})
}

// sameState waits until all managers have the same index, and compares their states there.
func sameState(s *lab.Machines, managers int) {
	s.T.Helper()
	lab.Eventually(s.T, time.Minute, "the same state on all managers", func() error {
		var first api.StateDigest
		for i, n := range s.Nodes[:managers] {
			d, err := api.New(n.API).State(s.T.Context())
			if err != nil {
				return err
			}
			switch {
			case i == 0:
				first = d
			case d.Index != first.Index:
				return fmt.Errorf("node%d is at index %d, node1 at %d", n.Number, d.Index, first.Index)
			case d != first:
				s.T.Fatalf("at index %d node%d has state %s, node1 %s", d.Index, n.Number, d.SHA256, first.SHA256)
			}
		}
		return nil
	})
}
