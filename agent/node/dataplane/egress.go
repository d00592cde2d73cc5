package dataplane

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// learnedFile has the addresses that a task has looked up. It is in the sandbox's directory, and so ends with the task.
const learnedFile = "learned"

// egressLists gives each attached task the current egress list of its service. A task that leaves the assignments keeps
// its last list until it is detached.
type egressLists struct {
	firewall *firewall.Firewall
	dir      func(task string) string
	lookUp   func(ctx context.Context, network, name string) ([]netip.Addr, error)
	log      *slog.Logger
	wake     chan struct{} // capacity 1: wanted has names

	// mu is held while a filter opens or replaces its file, so that no filter misses a change.
	mu       sync.Mutex
	assigned map[string]assignedList       // by task ID
	filters  map[string]*firewall.Filter   // of the attached tasks
	wanted   map[string][]*firewall.Filter // by the name that run has to look up for them
}

type assignedList struct {
	labels map[string]string
	list   *egress.List
	// rule follows from machine and list. service is the task's.
	machine state.TaskMachine
	rule    firewall.MachineRule
	service string
}

func newEgressLists(w *firewall.Firewall, dir func(task string) string, log *slog.Logger) *egressLists {
	return &egressLists{
		firewall: w, dir: dir, lookUp: net.DefaultResolver.LookupNetIP, log: log, wake: make(chan struct{}, 1),
		filters: map[string]*firewall.Filter{},
	}
}

// assign updates the filters. The data plane ends the forbidden connections with its next tables.
func (e *egressLists) assign(a state.Assignments) {
	nodes := make(map[netip.Addr]bool, len(a.Nodes))
	for _, n := range a.Nodes {
		nodes[n.Mesh.Endpoint.Addr().Unmap()] = true
		if at, err := netip.ParseAddrPort(n.ControlAddr); err == nil {
			nodes[at.Addr().Unmap()] = true
		}
	}
	e.firewall.SetNodes(nodes)

	e.mu.Lock()
	defer e.mu.Unlock()
	next := make(map[string]assignedList, len(a.Tasks))
	for id, t := range a.Tasks {
		last, known := e.assigned[id]
		// The leader deletes a removed service, and with it the labels, without waiting for a node that it has lost.
		stops := state.Rank(t.Task.DesiredState) >= state.Rank(swarm.TaskStateShutdown)
		serviceIsGone := stops && len(t.ServiceLabels) == 0
		isSame := maps.Equal(t.ServiceLabels, last.labels) && t.Machine.Equal(last.machine)
		if known && (serviceIsGone || isSame) {
			next[id] = last
			continue
		}
		list := egress.In(t.ServiceLabels)
		next[id] = assignedList{
			labels: t.ServiceLabels, list: list, machine: t.Machine, rule: machineRuleOf(t, list),
			service: t.Task.ServiceID,
		}
		if f := e.filters[id]; f != nil {
			f.SetMachine(next[id].rule)
		}
		if f := e.filters[id]; f != nil && !list.Equal(f.List()) {
			e.changeLocked(t, f, list)
		}
		e.firewall.ForgetAllowed(t.Task.ServiceID, list)
	}
	e.assigned = next
}

// open returns the filter for a task that is being attached. t may be older than the assignments.
func (e *egressLists) open(t state.AssignedTask) *firewall.Filter {
	id := t.Task.ID
	task := firewall.Task{ID: id, ServiceID: firewallService(t), File: filepath.Join(e.dir(id), learnedFile)}
	if spec := t.Spec.ContainerSpec; spec != nil {
		task.Hosts, task.Search = spec.Hosts, searchDomains(spec.DNSConfig)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if current, ok := e.assigned[id]; ok {
		task.List, task.Machine = current.list, current.rule
	} else {
		task.List = egress.In(t.ServiceLabels)
		task.Machine = machineRuleOf(t, task.List)
	}
	e.filters[id] = e.firewall.Open(task)
	return e.filters[id]
}

// close forgets the filter of a task that was detached.
func (e *egressLists) close(task string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.filters, task)
}
