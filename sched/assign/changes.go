package assign

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// dirty has the keys of objects whose rows may have changed.
type dirty struct {
	networks, nodes, services, tasks, sets map[string]struct{}
	// ingress is set if an ingress network was created or removed, on which all rows may depend.
	ingress bool
	// dataNodes is set if a stack may have lost or regained a node of its data, which passive sites tell their clients.
	dataNodes bool
}

func newDirty() *dirty {
	return &dirty{networks: keys{}, nodes: keys{}, services: keys{}, tasks: keys{}, sets: keys{}}
}

// note adds the object of a change, and the tasks in v whose rows depend on it.
func (d *dirty) note(v state.View, c state.Change) {
	object := cmp.Or(c.New, c.Old)
	var tasks []*state.Task
	switch o := object.(type) {
	case *state.Task:
		d.tasks[o.ID] = struct{}{}
	case *state.VolumeSet:
		d.sets[o.ID] = struct{}{}
		old, _ := c.Old.(*state.VolumeSet)
		d.dataNodes = d.dataNodes || old == nil || c.New == nil || old.Holder != o.Holder
	case *state.Network:
		d.networks[o.ID] = struct{}{}
		old, _ := c.Old.(*state.Network)
		next, _ := c.New.(*state.Network)
		d.ingress = d.ingress || ingressStateOf(old) != ingressStateOf(next)
		d.noteSites(v, "allow=")
	case *state.Node:
		d.nodes[o.ID] = struct{}{}
		old, _ := c.Old.(*state.Node)
		next, _ := c.New.(*state.Node)
		if old == nil || next == nil || !sameNodeForTasks(old, next) {
			tasks = v.TasksByNode(o.ID)
		}
		d.dataNodes = d.dataNodes || !sameNodeForData(old, next)
	case *state.Service:
		d.services[o.ID] = struct{}{}
		old, _ := c.Old.(*state.Service)
		next, _ := c.New.(*state.Service)
		if old == nil || next == nil || !sameServiceForTasks(old, next) {
			tasks = v.TasksByService(o.ID)
		}
		d.dataNodes = d.dataNodes || next == nil || next.PendingDelete
	case *state.Cluster:
		old, _ := c.Old.(*state.Cluster)
		if old == nil || !sameClusterForSites(old, o) {
			d.noteSites(v, "")
		}
		d.dataNodes = d.dataNodes || old == nil || !slices.Equal(old.LostVolumes, o.LostVolumes)
		if old.IsOnHold() != o.IsOnHold() {
			tasks = v.Tasks()
		}
	case *state.Deploy:
		old, _ := c.Old.(*state.Deploy)
		next, _ := c.New.(*state.Deploy)
		if old == nil || next == nil || !sameDeployForTasks(old, next) {
			tasks = tasksOfDeploy(v, o)
		}
	case *state.Secret:
		d.noteSites(v, "auth=")
	case *state.Revision:
		for _, t := range v.TasksByService(o.ServiceID) {
			if t.SpecVersion == o.SpecVersion {
				tasks = append(tasks, t)
			}
		}
	}
	for _, t := range tasks {
		d.tasks[t.ID] = struct{}{}
	}
}

// sameClusterForSites reports whether the rows of services with sites are the same with both versions of the swarm.
func sameClusterForSites(a, b *state.Cluster) bool {
	sameGuards := slices.Equal(a.OpenRoutes, b.OpenRoutes)
	return sameGuards && maps.Equal(a.Spec.Labels, b.Spec.Labels) && slices.Equal(a.DefaultAddrPool, b.DefaultAddrPool)
}

// sameNodeForTasks reports whether the rows of a node's tasks are the same with both versions of the node.
func sameNodeForTasks(a, b *state.Node) bool {
	x, y := &a.Description, &b.Description
	return down(a) == down(b) && x.Hostname == y.Hostname && x.Platform == y.Platform
}

// sameNodeForData reports whether the same data is within reach with both versions of a node, which may be nil.
func sameNodeForData(a, b *state.Node) bool {
	if a == nil || b == nil {
		return false
	}
	return a.TakesTasks() == b.TakesTasks() && slices.Equal(a.Claims, b.Claims)
}

// sameServiceForTasks is sameNodeForTasks for a service.
func sameServiceForTasks(a, b *state.Service) bool {
	if a.PendingDelete != b.PendingDelete || hasOneReplica(a) != hasOneReplica(b) {
		return false
	}
	if a.Confinement.PublicOnly != b.Confinement.PublicOnly {
		return false
	}
	if a.Machine.ClosedFrom != b.Machine.ClosedFrom || !slices.Equal(a.Machine.Approved, b.Machine.Approved) {
		return false
	}
	return maps.Equal(a.Spec.Labels, b.Spec.Labels) && maps.EqualFunc(a.FormerPorts, b.FormerPorts, maps.Equal)
}

// sameDeployForTasks is sameNodeForTasks for a deploy.
func sameDeployForTasks(a, b *state.Deploy) bool {
	return maps.EqualFunc(state.Dependencies([]*state.Deploy{a}), state.Dependencies([]*state.Deploy{b}), slices.Equal)
}

// tasksOfDeploy returns the tasks whose order a deploy may affect. It may have left its stack's history.
func tasksOfDeploy(v state.View, d *state.Deploy) (tasks []*state.Task) {
	names := map[string]bool{}
	for name, conditions := range state.Dependencies(append(v.Deploys(d.Stack), d)) {
		names[name] = true
		for _, c := range conditions {
			names[c.Service] = true
		}
	}

	for name := range names {
		if s := v.ServiceByName(name); s != nil {
			tasks = append(tasks, v.TasksByService(s.ID)...)
		}
	}
	return tasks
}

// noteSites adds the services that have sites, with an option if that is not empty. Their rows have the swarm's
// settings for sites, the users in secrets, and the networks' subnets.
func (d *dirty) noteSites(v state.View, option string) {
	for _, s := range v.Services() {
		label := s.Spec.Labels[state.LabelWeb]
		usesWeb := label != "" || len(v.CertificateDomains(s)) > 0
		if usesWeb && strings.Contains(label, option) {
			d.services[s.ID] = struct{}{}
		}
	}
}

// ingressOf returns the ID of the ingress network, or "".
func ingressOf(v state.View) string {
	id := ""
	for _, n := range v.Networks() {
		f := ingressStateOf(n)
		usable := f.allocated && !f.pendingDelete
		if usable && (id == "" || n.ID < id) {
			id = n.ID
		}
	}
	return id
}

// ingressState is the part of an ingress network that other rows depend on, and zero for other networks.
type ingressState struct{ ingress, allocated, pendingDelete bool }

func ingressStateOf(n *state.Network) ingressState {
	if n == nil || !n.Spec.Ingress {
		return ingressState{}
	}
	return ingressState{ingress: true, allocated: n.IPAM != nil, pendingDelete: n.PendingDelete}
}
