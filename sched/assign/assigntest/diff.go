package assigntest

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/state"
)

// Equate makes cmp compare assignments by their meaning.
var Equate = cmp.Options{
	cmpopts.EquateEmpty(),
	cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{}, netip.AddrPort{}),
}

// WithoutReports returns assignments without what nodes reported of tasks that have not ended: that is not sent back to
// the node, so what it has may be older.
func WithoutReports(a state.Assignments) state.Assignments {
	a.Tasks = maps.Clone(a.Tasks)
	for id, t := range a.Tasks {
		a.Tasks[id] = withoutReport(t)
	}
	return a
}

func withoutReport(t state.AssignedTask) state.AssignedTask {
	if !state.Terminal(t.Task.Status.State) {
		t.Task.Status = swarm.TaskStatus{}
		t.Task.AppliedAt, t.Task.RunningAt = time.Time{}, time.Time{}
		t.Task.Modified, t.Task.UpdatedAt = 0, time.Time{}
		t.Task.Reasons = ""
	}
	return t
}

// Diff returns what turns old into new: rows to set, and keys to remove. changed is false if that is nothing. It
// ignores what nodes reported (WithoutReports).
func Diff(old, new state.Assignments) (set state.Assignments, rm state.Removals, changed bool) {
	set.Tasks, rm.Tasks = diff(old.Tasks, new.Tasks, sameTask)
	set.Networks, rm.Networks = diff(old.Networks, new.Networks, equal)
	set.Services, rm.Services = diff(old.Services, new.Services, equal)
	set.Endpoints, rm.Endpoints = diff(old.Endpoints, new.Endpoints, sameEndpoint)
	set.Nodes, rm.Nodes = diff(old.Nodes, new.Nodes, func(a, b state.AssignedNode) bool { return a == b })
	set.VolumeSets, rm.VolumeSets = diff(old.VolumeSets, new.VolumeSets, equal)
	changed = len(set.VolumeSets)+len(rm.VolumeSets)+
		len(set.Tasks)+len(set.Networks)+len(set.Services)+len(set.Endpoints)+len(set.Nodes)+
		len(rm.Tasks)+len(rm.Networks)+len(rm.Services)+len(rm.Endpoints)+len(rm.Nodes) > 0
	return set, rm, changed
}

func diff[V any](old, new map[string]V, same func(a, b V) bool) (set map[string]V, rm []string) {
	for k, v := range new {
		if was, ok := old[k]; ok && same(was, v) {
			continue
		}
		if set == nil {
			set = map[string]V{}
		}
		set[k] = v
	}
	for k := range old {
		if _, ok := new[k]; !ok {
			rm = append(rm, k)
		}
	}
	slices.Sort(rm)
	return set, rm
}

func equal[V any](a, b V) bool { return cmp.Equal(a, b, Equate) }

// sameTask takes a shortcut for tasks from one store: a task with the same Modified is the same, and specs are shared.
func sameTask(a, b state.AssignedTask) bool {
	sameVersion := a.Task.Modified != 0 && a.Task.Modified == b.Task.Modified
	sharesSpec := a.Spec.ContainerSpec != nil && a.Spec.ContainerSpec == b.Spec.ContainerSpec
	if sameVersion && sharesSpec && a.EndpointSpec == b.EndpointSpec {
		return a.RegistryAuth == b.RegistryAuth && maps.Equal(a.ServiceLabels, b.ServiceLabels) &&
			maps.Equal(a.FormerPorts, b.FormerPorts) && a.Machine.Equal(b.Machine)
	}
	return equal(withoutReport(a), withoutReport(b))
}

// sameEndpoint does without cmp: a swarm has many endpoints.
func sameEndpoint(a, b state.Endpoint) bool {
	return a.TaskID == b.TaskID && a.ServiceID == b.ServiceID && a.NodeID == b.NodeID && a.Slot == b.Slot &&
		a.Name == b.Name && a.Hostname == b.Hostname && a.State == b.State && a.WebAddr == b.WebAddr &&
		maps.Equal(a.FormerPorts, b.FormerPorts) && a.Starting == b.Starting && a.Sole == b.Sole &&
		maps.EqualFunc(a.Addrs, b.Addrs, slices.Equal) && maps.EqualFunc(a.Aliases, b.Aliases, slices.Equal)
}
