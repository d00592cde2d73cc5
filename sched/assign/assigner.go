package assign

import (
	"maps"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Assigner keeps the assignments of all nodes up to date with the store, and computes for each node what has changed
// since its last update. A change is prepared once, whatever the number of nodes is. So the time for a commit is
// proportional to what it has changed, plus a little for each affected node. A task's status is not sent back to the
// node that has reported it.
//
// All methods are safe for concurrent use. Start and Apply must be called in the order of the store.
type Assigner struct {
	mu    sync.RWMutex
	index uint64 // of the store, 0 before Start
	epoch int    // counts the calls of Start: updates of earlier epochs are invalid
	rows  [rowKinds]map[string]*row
	// common is the topic of all nodes. The others are by network.
	common   *topic
	networks map[string]*topic
	nodes    map[string]*nodeInfo
	ingress  string // network ID, "" if there is none
	sessions map[string]*Subscription
	touched  map[*topic]struct{}
}

// nodeInfo is a node of the swarm, or a removed one that still has tasks.
type nodeInfo struct {
	own      *topic         // rows for this node only
	networks map[string]int // number of its tasks that have not ended, by network
	exists   bool
}

// isGone reports whether the node was removed, and nothing is left for it.
func (n *nodeInfo) isGone() bool { return !n.exists && n.own.rows == 0 && len(n.networks) == 0 }

// NewAssigner returns an Assigner without any assignments: call Start.
func NewAssigner() *Assigner {
	return &Assigner{sessions: map[string]*Subscription{}}
}

// Index returns the store's index up to which the Assigner has applied it.
func (a *Assigner) Index() uint64 {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.index
}

// Lists reports whether a node's assignments have a service.
func (a *Assigner) Lists(node, service string) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()

	r := a.rows[serviceRow][service]
	return r != nil && slices.ContainsFunc(r.listings, func(l *listing) bool {
		_, listens := l.topic.listeners[node]
		return listens || l.topic == a.common
	})
}

// Start starts with a whole view. The next update of every node is a full one.
func (a *Assigner) Start(v state.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.start(v)
}

func (a *Assigner) start(v state.View) {
	a.index = v.Index()
	a.epoch++
	for k := range a.rows {
		a.rows[k] = map[string]*row{}
	}
	a.common = newTopic("", a.index)
	a.networks = map[string]*topic{}
	a.nodes = map[string]*nodeInfo{}
	a.touched = map[*topic]struct{}{}
	a.ingress = ingressOf(v)
	a.common.addrNetwork = a.ingress
	l := newLookup(v)
	for _, n := range v.Networks() {
		a.setNetwork(l, n.ID)
	}
	for _, n := range v.Nodes() {
		a.setNode(l, n.ID)
	}
	for _, s := range v.Services() {
		a.setService(l, s.ID)
	}
	for _, t := range v.Tasks() {
		a.setTask(l, t.ID, t)
	}
	for _, s := range v.VolumeSets() {
		a.setVolumeSet(s.ID, s)
	}
	for t := range a.touched {
		t.changedAt(a.index)
	}
	clear(a.touched)
}

// Apply applies the next commits, at least one. It returns the nodes with a Subscription that need an update.
func (a *Assigner) Apply(commits []state.Commit) (affected []string) {
	v := commits[len(commits)-1].View
	d := newDirty()
	for _, c := range commits {
		for _, change := range c.Changes {
			d.note(v, change)
		}
	}
	if d.dataNodes {
		d.noteSites(v, ",passive")
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if d.ingress {
		a.start(v)
		return slices.Collect(maps.Keys(a.sessions))
	}
	a.index = v.Index()
	l := newLookup(v)
	for id := range d.networks {
		a.setNetwork(l, id)
	}
	for id := range d.nodes {
		a.setNode(l, id)
	}
	for id := range d.services {
		a.setService(l, id)
	}
	for id := range d.tasks {
		a.setTask(l, id, v.Task(id))
	}
	for id := range d.sets {
		a.setVolumeSet(id, v.VolumeSet(id))
	}
	return a.affected()
}

// affected returns the nodes that listen to a changed topic. It also deletes removed nodes without tasks.
func (a *Assigner) affected() []string {
	nodes := map[string]struct{}{}
	for t := range a.touched {
		t.changedAt(a.index)
		for id := range t.listeners {
			if n := a.nodes[id]; n != nil && n.isGone() {
				delete(a.nodes, id)
			}
			if a.sessions[id] != nil {
				nodes[id] = struct{}{}
			}
		}
	}
	_, all := a.touched[a.common]
	clear(a.touched)
	if all {
		return slices.Collect(maps.Keys(a.sessions))
	}
	return slices.Collect(maps.Keys(nodes))
}

func (a *Assigner) setNode(v source, id string) {
	n := v.Node(id)
	if n == nil {
		a.remove(nodeRow, id)
		if i := a.nodes[id]; i != nil {
			i.exists = false
			a.touched[i.own] = struct{}{}
		}
		return
	}
	i := a.node(id)
	if !i.exists {
		i.exists = true
		a.touched[i.own] = struct{}{}
	}
	a.put(nodeRow, id, newNodeBody(n), a.common)
}

func (a *Assigner) setNetwork(v source, id string) {
	n := v.Network(id)
	if n == nil || n.IPAM == nil {
		a.remove(networkRow, id)
		return
	}
	a.put(networkRow, id, networkBody(Network(n)), a.topicOf(id))
}

func (a *Assigner) setService(v source, id string) {
	b := newServiceBody(v, v.Service(id))
	if b == nil {
		a.remove(serviceRow, id)
		return
	}
	var topics []*topic
	if b.published {
		topics = append(topics, a.common)
	}
	for _, n := range b.networks {
		// That also applies to the ingress network: only nodes with tasks in it need its services without published
		// ports.
		topics = append(topics, a.networkTopic(n))
	}
	a.put(serviceRow, id, b, topics...)
}

// setVolumeSet replaces a set; nil means that it was deleted.
func (a *Assigner) setVolumeSet(id string, s *state.VolumeSet) {
	if s == nil {
		a.remove(volumeSetRow, id)
		return
	}
	var topics []*topic
	for _, node := range s.Nodes() {
		topics = append(topics, a.node(node).own)
	}
	a.put(volumeSetRow, id, volumeSetBody{s}, topics...)
}

// setTask replaces a task; nil means that it was deleted.
func (a *Assigner) setTask(v source, id string, t *state.Task) {
	a.setAssigned(v, id, t)
	e := newEndpointBody(v, t)
	if e == nil {
		a.remove(endpointRow, id)
		return
	}
	var topics []*topic
	if e.web.IsValid() {
		topics = append(topics, a.common)
	}
	for _, id := range e.networks {
		// In the ingress network tasks are reached only through published ports, and by their own node.
		n := v.Network(id)
		switch {
		case n == nil || !n.Spec.Ingress || e.published:
			topics = append(topics, a.topicOf(id))
		case n.IPAM != nil:
			topics = append(topics, a.node(t.NodeID).own)
		}
	}
	a.put(endpointRow, id, e, topics...)
}

// setAssigned updates the row for a task's own node.
func (a *Assigner) setAssigned(v source, id string, t *state.Task) {
	var had []string
	var node string
	if r := a.rows[taskRow][id]; r != nil {
		had, node = r.body.(*taskBody).networks, r.body.(*taskBody).task.NodeID
	}
	if t == nil || t.NodeID == "" || state.Rank(t.Status.State) < state.Rank(swarm.TaskStateAssigned) {
		a.remove(taskRow, id)
		a.countNetworks(node, had, nil)
		return
	}
	b := newTaskBody(v, t)
	a.put(taskRow, id, b, a.node(t.NodeID).own)
	if node != t.NodeID { // another task with the same ID
		a.countNetworks(node, had, nil)
		had = nil
	}
	a.countNetworks(t.NodeID, had, b.networks)
}

// countNetworks updates the networks of a task's node: those that the task had before, and those that it has now.
func (a *Assigner) countNetworks(node string, had, has []string) {
	if node == "" {
		return
	}
	i := a.node(node)
	if slices.Equal(had, has) {
		had, has = nil, nil
	}
	for _, n := range has {
		i.networks[n]++
		if i.networks[n] == 1 {
			a.networkTopic(n).listeners[node] = struct{}{}
			a.touched[i.own] = struct{}{}
		}
	}
	for _, n := range had {
		i.networks[n]--
		if i.networks[n] == 0 {
			delete(i.networks, n)
			delete(a.networkTopic(n).listeners, node)
			a.touched[i.own] = struct{}{}
			a.dropUnused(n)
		}
	}
}

// node returns the entry of a node, and creates it if necessary.
func (a *Assigner) node(id string) *nodeInfo {
	n := a.nodes[id]
	if n == nil {
		n = &nodeInfo{own: newTopic("", a.index), networks: map[string]int{}}
		n.own.private = true
		n.own.listeners[id] = struct{}{}
		a.nodes[id] = n
	}
	return n
}

// topicOf returns the topic of a network and its endpoints. For the ingress network that is the common one, because all
// nodes need it.
func (a *Assigner) topicOf(network string) *topic {
	if network == a.ingress {
		return a.common
	}
	return a.networkTopic(network)
}

// networkTopic returns the topic of the nodes that have tasks in a network, and creates it if necessary.
func (a *Assigner) networkTopic(id string) *topic {
	t := a.networks[id]
	if t == nil {
		t = newTopic(id, a.index)
		a.networks[id] = t
	}
	return t
}

// dropUnused deletes a network's topic if it is unused. Subscribers that still have it get a full update if it is
// created again.
func (a *Assigner) dropUnused(network string) {
	if t := a.networks[network]; t != nil && t.unused() {
		delete(a.networks, network)
	}
}

// put sets a row, and the topics that list it.
func (a *Assigner) put(k rowKind, key string, b body, topics ...*topic) {
	topics = unique(topics)
	r := a.rows[k][key]
	if r == nil {
		r = &row{kind: k, key: key}
		a.rows[k][key] = r
	} else if r.isIn(topics) {
		if r.body.same(b) {
			r.body = b
			return
		}
	}
	e, ok := r.body.(*endpointBody)
	onlyState := ok && e.sameButState(b)
	r.body, r.version = b, a.index
	old := r.listings
	r.listings = make([]*listing, 0, len(topics))
	for _, t := range topics {
		l := &listing{row: r, topic: t, onlyStateSince: a.index}
		if i := slices.IndexFunc(old, func(l *listing) bool { return l.topic == t }); i >= 0 {
			l = old[i]
			if !onlyState {
				l.onlyStateSince = a.index
			}
			t.unlink(l)
			old = slices.Delete(old, i, i+1)
		}
		t.add(l)
		a.touched[t] = struct{}{}
		r.listings = append(r.listings, l)
	}
	a.unlist(old)
}

// remove deletes a row if it exists.
func (a *Assigner) remove(k rowKind, key string) {
	r := a.rows[k][key]
	if r == nil {
		return
	}
	delete(a.rows[k], key)
	a.unlist(r.listings)
}

// unlist removes a row from topics.
func (a *Assigner) unlist(from []*listing) {
	for _, l := range from {
		l.topic.remove(l, a.index)
		a.touched[l.topic] = struct{}{}
		if l.topic.network != "" {
			a.dropUnused(l.topic.network)
		}
	}
}

// isIn reports whether exactly these topics list the row, in this order.
func (r *row) isIn(topics []*topic) bool {
	return slices.EqualFunc(r.listings, topics, func(l *listing, t *topic) bool { return l.topic == t })
}

func unique(topics []*topic) []*topic {
	out := topics[:0]
	for _, t := range topics {
		if !slices.Contains(out, t) {
			out = append(out, t)
		}
	}
	return out
}
