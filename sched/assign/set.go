package assign

import (
	"fmt"
	"maps"
	"net/netip"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// Set assembles a node's assignments from the updates that it receives: rows for this node only, and shares of the
// topics that it has in common with others. Its methods must be called by one goroutine at a time.
type Set struct {
	own      state.Assignments
	topics   map[string]*topicRows // by network; "" is the common topic
	received []share               // since the last Apply
	result   state.Assignments     // the result of the last Apply, which is never changed
}

// topicRows are the rows of one topic.
type topicRows struct {
	networks  map[string]state.AssignedNetwork
	services  map[string]state.AssignedService
	endpoints map[string]state.Endpoint
	nodes     map[string]state.AssignedNode
}

func newTopicRows() *topicRows {
	return &topicRows{
		networks:  map[string]state.AssignedNetwork{},
		services:  map[string]state.AssignedService{},
		endpoints: map[string]state.Endpoint{},
		nodes:     map[string]state.AssignedNode{},
	}
}

// NewSet returns an empty set.
func NewSet() *Set { return &Set{topics: map[string]*topicRows{}} }

// Share adds a share (IsShare) for the next Apply.
func (s *Set) Share(message []byte) error {
	m, err := decodeShare(message)
	if err == nil {
		s.received = append(s.received, m)
	}
	return err
}

// Apply applies a delta, with the shares that came before it, and returns all of the node's assignments, which are
// read-only. After an error, the set can be used again only after a full delta.
func (s *Set) Apply(d state.Delta) (state.Assignments, error) {
	shares := s.received
	s.received = nil
	if d.Full {
		shares = shares[max(0, len(shares)-d.Shares):] // earlier ones belong to deltas that were omitted
	}
	if len(shares) != d.Shares {
		return state.Assignments{}, fmt.Errorf("got %d of %d shares", len(shares), d.Shares)
	}
	stale := newStale()
	if d.Full {
		s.own, s.result = state.Assignments{}, state.Assignments{}
		s.topics = map[string]*topicRows{}
	}
	for _, id := range d.Forget {
		stale.addTopic(s.topics[id])
		delete(s.topics, id)
	}
	for _, m := range shares {
		if err := s.applyShare(m, stale); err != nil {
			return state.Assignments{}, err
		}
	}
	d.Set = unpackPorts(d.Set)
	sharePorts(d.Set.Tasks, s.own.Tasks)
	s.own = Patch(s.own, d)
	touch(stale.networks, d.Set.Networks, d.Remove.Networks)
	touch(stale.services, d.Set.Services, d.Remove.Services)
	touch(stale.endpoints, d.Set.Endpoints, d.Remove.Endpoints)
	touch(stale.nodes, d.Set.Nodes, d.Remove.Nodes)
	result := s.own
	result.Networks = refresh(s.result.Networks, stale.networks, s.network)
	result.Services = refresh(s.result.Services, stale.services, s.service)
	result.Endpoints = refresh(s.result.Endpoints, stale.endpoints, s.endpoint)
	result.Nodes = refresh(s.result.Nodes, stale.nodes, s.node)
	s.result = result
	return result, nil
}

// applyShare updates the rows of a share's topic.
func (s *Set) applyShare(m share, stale *stale) error {
	topic := m.Network
	if m.Common {
		topic = ""
	}
	t := s.topics[topic]
	if t == nil && !m.Full {
		return fmt.Errorf("got changes of network %q before its full content", topic)
	}
	if m.Full {
		stale.addTopic(t)
		t = newTopicRows()
		s.topics[topic] = t
	}
	drop(t.networks, m.Remove.Networks, stale.networks)
	drop(t.services, m.Remove.Services, stale.services)
	drop(t.endpoints, m.Remove.Endpoints, stale.endpoints)
	drop(t.nodes, m.Remove.Nodes, stale.nodes)
	for _, n := range m.Networks {
		put(t.networks, n.ID, n, stale.networks)
	}
	for _, n := range m.Nodes {
		put(t.nodes, n.ID, n, stale.nodes)
	}
	for _, o := range m.Services {
		v := state.AssignedService{
			ID: o.ID, Name: o.Name, Stack: o.Stack, Removed: o.Removed, Ports: portrange.Unpack(o.Ports),
			PublishAt: o.PublishAt, Web: o.Web, Sleep: o.Sleep,
		}
		if len(o.VIPs) > 0 {
			v.VIPs = map[string][]netip.Addr{m.Network: o.VIPs}
		}
		if len(o.Aliases) > 0 {
			v.Aliases = map[string][]string{m.Network: o.Aliases}
		}
		put(t.services, o.ID, v, stale.services)
	}
	for _, o := range m.Endpoints {
		e := state.Endpoint{
			TaskID:    o.ID,
			ServiceID: o.Service,
			NodeID:    o.Node,
			Slot:      o.Slot,
			Name:      o.Name,
			Hostname:  o.Hostname,
			State:     o.State,
			WebAddr:   o.WebAddr,

			FormerPorts: o.Former,
			Starting:    o.Starting,
			Sole:        o.Sole,
		}
		if len(o.Addrs) > 0 { // the task of a site need not be in the ingress network
			e.Addrs = map[string][]netip.Addr{m.Network: o.Addrs}
		}
		if o.Service != o.ID {
			e.Name += o.ID
		}
		if len(o.Aliases) > 0 {
			e.Aliases = map[string][]string{m.Network: o.Aliases}
		}
		put(t.endpoints, o.ID, e, stale.endpoints)
	}
	for id, st := range m.States {
		e, ok := t.endpoints[id]
		if !ok {
			return fmt.Errorf("state of the unknown endpoint %s", id)
		}
		e.State = st
		put(t.endpoints, id, e, stale.endpoints)
	}
	return nil
}

func put[V any](rows map[string]V, id string, v V, stale keys) {
	rows[id] = v
	stale[id] = struct{}{}
}

func drop[V any](rows map[string]V, ids []string, stale keys) {
	for _, id := range ids {
		delete(rows, id)
		stale[id] = struct{}{}
	}
}

type keys = map[string]struct{}

// stale has the keys of the rows that have to be assembled again.
type stale struct{ networks, services, endpoints, nodes keys }

func newStale() *stale { return &stale{keys{}, keys{}, keys{}, keys{}} }

// addTopic adds all rows of a topic; nil: none.
func (s *stale) addTopic(t *topicRows) {
	if t != nil {
		touch(s.networks, t.networks, nil)
		touch(s.services, t.services, nil)
		touch(s.endpoints, t.endpoints, nil)
		touch(s.nodes, t.nodes, nil)
	}
}

func touch[V any](stale keys, set map[string]V, removed []string) {
	for k := range set {
		stale[k] = struct{}{}
	}
	for _, k := range removed {
		stale[k] = struct{}{}
	}
}

// refresh returns a copy of rows in which the stale ones are assembled again.
func refresh[V any](rows map[string]V, stale keys, find func(id string) (V, bool)) map[string]V {
	if len(stale) == 0 && rows != nil {
		return rows
	}
	out := make(map[string]V, len(rows))
	maps.Copy(out, rows)
	for id := range stale {
		if v, ok := find(id); ok {
			out[id] = v
		} else {
			delete(out, id)
		}
	}
	return out
}

func (s *Set) network(id string) (state.AssignedNetwork, bool) {
	n, ok := s.own.Networks[id]
	for _, t := range s.topics {
		if !ok {
			n, ok = t.networks[id]
		}
	}
	return n, ok
}

func (s *Set) node(id string) (state.AssignedNode, bool) {
	n, ok := s.own.Nodes[id]
	if t := s.topics[""]; t != nil && !ok {
		n, ok = t.nodes[id]
	}
	return n, ok
}

func (s *Set) service(id string) (state.AssignedService, bool) {
	out, ok := s.own.Services[id]
	for _, t := range s.topics {
		v, is := t.services[id]
		if is && ok {
			v.VIPs, v.Aliases = union(v.VIPs, out.VIPs), union(v.Aliases, out.Aliases)
		}
		if is {
			out, ok = v, true
		}
	}
	return out, ok
}

func (s *Set) endpoint(id string) (state.Endpoint, bool) {
	out, ok := s.own.Endpoints[id]
	for _, t := range s.topics {
		e, is := t.endpoints[id]
		if is && ok {
			e.Addrs = union(e.Addrs, out.Addrs)
			e.Aliases = union(e.Aliases, out.Aliases)
		}
		if is {
			out, ok = e, true
		}
	}
	return out, ok
}

// union merges two maps, without changing them.
func union[V any](a, b map[string]V) map[string]V {
	if len(a) == 0 {
		return b
	}
	if len(b) == 0 {
		return a
	}
	out := maps.Clone(a)
	maps.Copy(out, b)
	return out
}

// source provides the objects that rows are made of.
type source interface {
	Cluster() *state.Cluster
	Node(id string) *state.Node
	Service(id string) *state.Service
	Revision(serviceID string, spec uint64) *state.Revision
	Network(id string) *state.Network
	AssignedWeb(*state.Service) *state.AssignedWeb
	TaskOrder(*state.Service) state.TaskOrder
}

// lookup is a view with a cache, because many tasks refer to few services and nodes.
type lookup struct {
	state.View
	nodes     map[string]*state.Node
	services  map[string]*state.Service
	revisions map[revisionKey]*state.Revision
	networks  map[string]*state.Network
	orders    map[*state.Service]*state.TaskOrder
}

type revisionKey struct {
	service string
	spec    uint64
}

func newLookup(v state.View) *lookup {
	return &lookup{
		View: v, nodes: map[string]*state.Node{}, services: map[string]*state.Service{},
		revisions: map[revisionKey]*state.Revision{}, networks: map[string]*state.Network{},
		orders: map[*state.Service]*state.TaskOrder{},
	}
}

// Node implements source.
func (l *lookup) Node(id string) *state.Node { return cached(l.nodes, id, l.View.Node) }

// Service implements source.
func (l *lookup) Service(id string) *state.Service { return cached(l.services, id, l.View.Service) }

// Network implements source.
func (l *lookup) Network(id string) *state.Network { return cached(l.networks, id, l.View.Network) }

// Revision implements source.
func (l *lookup) Revision(serviceID string, spec uint64) *state.Revision {
	return cached(l.revisions, revisionKey{serviceID, spec}, func(k revisionKey) *state.Revision {
		return l.View.Revision(k.service, k.spec)
	})
}

// TaskOrder implements source.
func (l *lookup) TaskOrder(s *state.Service) state.TaskOrder {
	return *cached(l.orders, s, func(s *state.Service) *state.TaskOrder { return new(l.View.TaskOrder(s)) })
}

func cached[K comparable, V any](cache map[K]*V, key K, find func(K) *V) *V {
	v, ok := cache[key]
	if !ok {
		v = find(key)
		cache[key] = v
	}
	return v
}
