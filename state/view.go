package state

import (
	"cmp"
	"net/netip"
	"slices"
)

// View is an immutable snapshot of the store. Objects are shared: never change them. Slices are the caller's, in order
// of keys unless said otherwise. A getter returns nil if there is no such object. Views are cheap, safe for concurrent
// use, and need not be closed.
type View struct {
	at    *edition
	index uint64
}

// Index is the raft index of the last batch in this view (also of a refused one).
func (v View) Index() uint64 { return v.index }

// Cluster is the one Cluster object.
func (v View) Cluster() *Cluster { return get[*Cluster](v, KindCluster, ClusterKey) }

// Node finds a node by ID.
func (v View) Node(id string) *Node { return get[*Node](v, KindNode, id) }

// Nodes lists all nodes.
func (v View) Nodes() []*Node { return list[*Node](v, KindNode, "") }

// Service finds a service by ID, also one that waits for its deletion.
func (v View) Service(id string) *Service { return get[*Service](v, KindService, id) }

// ServiceByName finds the service that owns a name, in any case; never one that waits for its deletion.
func (v View) ServiceByName(name string) *Service {
	return get[*Service](v, KindService, v.owner(nameKey(KindService, name)...))
}

// Services lists all services, also those that wait for their deletion.
func (v View) Services() []*Service { return list[*Service](v, KindService, "") }

// ServicesByStack lists a stack's services, also those that wait for their deletion.
func (v View) ServicesByStack(stack string) []*Service {
	t := v.at.table(KindService)
	var out []*Service
	for o := range t.find(t.indexes[byStack], stack) {
		out = append(out, o.(*Service))
	}
	slices.SortFunc(out, func(a, b *Service) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Revision finds one version of a service's task spec.
func (v View) Revision(serviceID string, spec uint64) *Revision {
	return get[*Revision](v, KindRevision, RevisionKey(serviceID, spec))
}

// Revisions lists a service's revisions, oldest first.
func (v View) Revisions(serviceID string) []*Revision {
	out := list[*Revision](v, KindRevision, serviceID+".")
	slices.SortFunc(out, func(a, b *Revision) int { return cmp.Compare(a.SpecVersion, b.SpecVersion) })
	return out
}

// Task finds a task by ID.
func (v View) Task(id string) *Task { return get[*Task](v, KindTask, id) }

// Tasks lists all tasks.
func (v View) Tasks() []*Task { return list[*Task](v, KindTask, "") }

// TasksByService lists a service's tasks, in order of slots, then of IDs.
func (v View) TasksByService(id string) []*Task { return v.tasks(byService, id, compareSlots) }

// TasksByNode lists a node's tasks; those of no node yet for "".
func (v View) TasksByNode(id string) []*Task { return v.tasks(byNode, id, compareIDs) }

// tasks finds tasks by one of their indexes.
func (v View) tasks(by int, value string, order func(a, b *Task) int) []*Task {
	t := v.at.table(KindTask)
	var out []*Task
	for o := range t.find(t.indexes[by], value) {
		out = append(out, o.(*Task))
	}
	slices.SortFunc(out, order)
	return out
}

// Network finds a network by ID, also one that waits for its deletion.
func (v View) Network(id string) *Network { return get[*Network](v, KindNetwork, id) }

// NetworkByName finds the network that owns a name, in any case; never one that waits for its deletion.
func (v View) NetworkByName(name string) *Network {
	return get[*Network](v, KindNetwork, v.owner(nameKey(KindNetwork, name)...))
}

// Networks lists all networks, also those that wait for their deletion.
func (v View) Networks() []*Network { return list[*Network](v, KindNetwork, "") }

// Secret finds a secret by ID.
func (v View) Secret(id string) *Secret { return get[*Secret](v, KindSecret, id) }

// SecretByName finds the secret that owns a name, in any case.
func (v View) SecretByName(name string) *Secret {
	return get[*Secret](v, KindSecret, v.owner(nameKey(KindSecret, name)...))
}

// Secrets lists all secrets.
func (v View) Secrets() []*Secret { return list[*Secret](v, KindSecret, "") }

// Config finds a config by ID.
func (v View) Config(id string) *Config { return get[*Config](v, KindConfig, id) }

// ConfigByName finds the config that owns a name, in any case.
func (v View) ConfigByName(name string) *Config {
	return get[*Config](v, KindConfig, v.owner(nameKey(KindConfig, name)...))
}

// Configs lists all configs.
func (v View) Configs() []*Config { return list[*Config](v, KindConfig, "") }

// Taken reports whether an address of a network belongs to a task, a VIP or a gateway: Apply would refuse it with
// ErrTaken.
func (v View) Taken(networkID string, a netip.Addr) bool {
	return v.owner(addrKey(networkID, a)) != ""
}

// ByIDPrefix lists the objects of a kind whose keys start with pre, at most limit of them (lookups by truncated ID);
// with a limit of 0, all.
func (v View) ByIDPrefix(kind Kind, pre string, limit int) []Object {
	t := v.at.table(kind)
	if t == nil {
		return nil
	}
	var out []Object
	for o := range t.each(pre) {
		out = append(out, o)
		if len(out) == limit {
			break
		}
	}
	return out
}

// owner returns the key of the object that owns keys[0]; "" if none does, or without keys.
func (v View) owner(keys ...uniqueKey) string {
	if len(keys) == 0 {
		return ""
	}
	o, _ := v.at.claims.Get(keys[0].id())
	return o.key
}

func get[T Object](v View, k Kind, key string) T {
	t, _ := v.at.get(k, key).(T)
	return t
}

// list returns the objects whose keys start with prefix.
func list[T Object](v View, k Kind, prefix string) []T {
	t := v.at.table(k)
	var out []T
	if n := t.keys.Len(); prefix == "" && n > 0 {
		out = make([]T, 0, n)
	}
	for o := range t.each(prefix) {
		out = append(out, o.(T))
	}
	return out
}
