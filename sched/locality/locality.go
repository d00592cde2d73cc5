package locality

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// Tasks is the scheduler's index of tasks. It includes the decisions of the current pass.
type Tasks interface {
	// Live returns a service's tasks that should run and have not ended, by place, the newest of each first.
	Live(serviceID string) []*state.Task
	// DiskUsers returns the tasks whose volumes t inherits, the most recent last.
	DiskUsers(t *state.Task) []*state.Task
	// On yields the tasks of a node, in any order.
	On(nodeID string) iter.Seq[*state.Task]
}

// Map is where the swarm's data lives. The scheduler tells it of every change.
type Map struct {
	tasks Tasks
	rules Rules
	// view is read only for what no pass changes, such as volume sets.
	view     state.View
	sets     []*state.VolumeSet
	cluster  *state.Cluster
	nodes    map[string]*state.Node
	services map[string]*state.Service
	specs    map[string]map[uint64]*Spec // by the service's ID and the version
	shared   set                         // the IDs of services with state.SharesVolumes

	servicesByVolume map[string]set // services that mount a volume of this name

	inventory *state.Inventory
	due       dueClaims
}

type set = map[string]struct{}

// New returns an empty Map. The volume sets are those of v.
func New(tasks Tasks, rules Rules, v state.View) *Map {
	return &Map{
		tasks: tasks, rules: rules, view: v, sets: v.VolumeSets(), cluster: &state.Cluster{},
		nodes: map[string]*state.Node{}, services: map[string]*state.Service{}, specs: map[string]map[uint64]*Spec{},
		servicesByVolume: map[string]set{}, shared: set{}, inventory: state.NewInventory(v), due: newDueClaims(),
	}
}

// SetView switches to a later view, whose volume sets count from now on.
func (m *Map) SetView(v state.View, setsChanged bool) {
	m.view = v
	if setsChanged {
		m.setsChanged(v.VolumeSets())
		m.sets = v.VolumeSets()
		m.inventory.SetVolumeSets(m.sets)
	}
}

// SetCluster records the next version of the cluster.
func (m *Map) SetCluster(c *state.Cluster) {
	m.cluster = c
	m.inventory.SetCluster(c)
}

// SetNode records the next version of a node, or nil for one that was removed.
func (m *Map) SetNode(id string, n *state.Node) {
	old, next := cmp.Or(m.nodes[id], &state.Node{}), cmp.Or(n, &state.Node{})
	delete(m.nodes, id)
	if n != nil {
		m.nodes[id] = n
	}

	m.inventory.SetNode(id, n)
	m.nodeChanged(id, old, next)
}

// SetService records the next version of a service, or nil for one that was deleted. It reports whether tasks that wait
// for their data may no longer have to.
func (m *Map) SetService(id string, s *state.Service) (freesTasks bool) {
	old := m.services[id]
	wasSingle := m.Single(id)
	wasSharing := m.sharing(id) != nil
	wasShared := m.isShared(id)
	delete(m.services, id)
	delete(m.shared, id)
	if s != nil {
		m.services[id] = s
	}
	if s != nil && !s.PendingDelete && state.SharesVolumes(&s.Spec) {
		m.shared[id] = struct{}{}
	}
	m.serviceChanged(old, s)
	differs := func(label string) bool { return old.Spec.Labels[label] != s.Spec.Labels[label] }
	if old != nil && s != nil && slices.ContainsFunc(dataLabels, differs) {
		return true
	}
	noLongerSingle := wasSingle && !m.Single(id)
	noLongerSharing := wasSharing && m.sharing(id) == nil
	return noLongerSingle || noLongerSharing || wasShared != m.isShared(id)
}

// dataLabels are the labels of a service that change what ties its tasks to nodes.
var dataLabels = []string{
	state.LabelVolumeWait, state.LabelVolumePlacement, state.LabelSharedBinds, state.LabelKeepUnnamed,
	state.LabelUnnamedGeneration, state.LabelVolumeCopies, state.LabelVolumeOffSite, state.LabelUpdateSnapshot,
}

// AddSpec records a new revision. allows reports whether a node satisfies its constraints.
func (m *Map) AddSpec(revision *state.Revision, allows func(*state.Node) bool) *Spec {
	r := newSpec(revision, allows)
	if m.specs[r.ServiceID] == nil {
		m.specs[r.ServiceID] = map[uint64]*Spec{}
	}
	m.specs[r.ServiceID][r.SpecVersion] = r
	for _, name := range r.plain {
		addTo(m.servicesByVolume, name, r.ServiceID)
	}
	return r
}

// RemoveSpec forgets a revision that was deleted.
func (m *Map) RemoveSpec(serviceID string, version uint64) {
	all := m.specs[serviceID]
	r := all[version]
	if r == nil {
		return
	}
	delete(all, version)
	if len(all) == 0 {
		delete(m.specs, serviceID)
	}
	for _, name := range r.plain {
		removeFrom(m.servicesByVolume, name, serviceID)
	}
	for _, other := range all {
		for _, name := range other.plain {
			addTo(m.servicesByVolume, name, serviceID)
		}
	}
}

// spec returns the revision of a task, or nil.
func (m *Map) spec(t *state.Task) *Spec { return m.specs[t.ServiceID][t.SpecVersion] }

// current returns the revision that new tasks of an existing service get, or nil.
func (m *Map) current(serviceID string) *Spec {
	return m.specs[serviceID][m.services[serviceID].SpecVersion]
}

// Mounters returns the IDs of the services that mount a volume, in some revision, sorted.
func (m *Map) Mounters(volume string) []string { return sorted(m.servicesByVolume[volume]) }

// Single reports whether a service uses one volume for each name, and is placed where that is: it has at most one task,
// or its replicas share their volumes.
func (m *Map) Single(serviceID string) bool {
	s := m.services[serviceID]
	if s == nil || s.PendingDelete {
		return false
	}

	r := m.current(serviceID)
	return r != nil && (m.Shares(r) || (state.RunsOnce(s) && m.FollowsVolumes(r)))
}

func (m *Map) isShared(serviceID string) bool {
	_, shared := m.shared[serviceID]
	return shared
}

// Shares reports whether a revision mounts volumes that all replicas of its service share (state.SharesVolumes).
func (m *Map) Shares(r *Spec) bool { return len(r.plain) > 0 && m.isShared(r.ServiceID) }

// lastDiskUser returns the last task that may have used the data of a task's slot, or nil.
func (m *Map) lastDiskUser(t *state.Task) *state.Task {
	for _, user := range slices.Backward(m.tasks.DiskUsers(t)) {
		if state.TouchedDisk(user) {
			return user
		}
	}
	return nil
}

// volumeName returns the name that a volume would have if the task ran on a node.
func (m *Map) volumeName(name string, n *state.Node, t *state.Task) string {
	if !isTemplate(name) {
		return name
	}
	var labels map[string]string
	if s := m.services[t.ServiceID]; s != nil {
		labels = s.Spec.Labels
	}
	there := *t
	there.NodeID = n.ID
	out, err := state.NewPlaceholders(&there, labels, n.Description.Hostname, n.Description.Platform).Expand(name)
	if err != nil {
		return ""
	}
	return out
}

func isTemplate(name string) bool { return strings.Contains(name, "{{") }

// FollowsVolumes reports whether tasks of a revision are placed where their named volumes are.
func (m *Map) FollowsVolumes(r *Spec) bool { return len(r.volumes) > 0 && m.waits(r.ServiceID) }

// waits reports whether a service's tasks wait for their data, which they do unless its state.LabelVolumeWait is 0s.
func (m *Map) waits(serviceID string) bool {
	wait, limited := state.VolumeWait(m.services[serviceID])
	return !limited || wait > 0
}

// addTo adds a key to one of several sets, and removeFrom removes it.
func addTo(sets map[string]set, of, key string) {
	if sets[of] == nil {
		sets[of] = set{}
	}
	sets[of][key] = struct{}{}
}

func removeFrom(sets map[string]set, of, key string) {
	delete(sets[of], key)
	if len(sets[of]) == 0 {
		delete(sets, of)
	}
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
