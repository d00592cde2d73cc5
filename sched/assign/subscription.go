package assign

import (
	"slices"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Subscription records what a node has received from an Assigner. Its methods must be called by one goroutine at a
// time.
type Subscription struct {
	a    *Assigner
	node string

	// What the node has received, which is valid only in this epoch of the Assigner. 0 means nothing.
	epoch    int
	index    uint64
	networks map[string]struct{} // the networks whose topics it has
}

// Update is what a node has to receive.
type Update struct {
	// Index is the store's index of the node's assignments after this Update.
	Index uint64
	// Full is set if it replaces all of the node's assignments. Otherwise it is based on the Update before it.
	Full bool
	// Shares are the parts that other nodes receive, too. Each is a separate message (Set.Share), and read-only.
	Shares [][]byte
	// Forget has the networks that the node no longer needs.
	Forget []string
	// Set and Remove are for this node only.
	Set    Rows
	Remove state.Removals
}

// Rows are entries of the maps in state.Assignments, each in JSON: "key":value.
type Rows struct{ Tasks, Networks, Services, Endpoints, Nodes, VolumeSets [][]byte }

// Subscribe returns a subscription whose first Update is a full one. It replaces the node's earlier subscription.
func (a *Assigner) Subscribe(node string) *Subscription {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := &Subscription{a: a, node: node}
	a.sessions[node] = s
	return s
}

// Close ends the subscription.
func (s *Subscription) Close() {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	if s.a.sessions[s.node] == s {
		delete(s.a.sessions, s.node)
	}
}

// Empty reports whether the update changes nothing.
func (u *Update) Empty() bool {
	n := len(u.Shares) + len(u.Forget)
	for k := range rowKinds {
		n += len(*u.Set.of(k)) + len(*removals(&u.Remove, k))
	}
	return n == 0 && !u.Full
}

// Next returns what has changed for the node since the last call. It returns all assignments if full is true, on the
// first call, and when the Assigner no longer has the changes since then. ok is false while the Assigner does not have
// the node.
func (s *Subscription) Next(full bool) (u Update, ok bool) {
	a := s.a
	a.mu.RLock()
	defer a.mu.RUnlock()
	n := a.nodes[s.node]
	if n == nil || !n.exists {
		return Update{}, false
	}
	u = Update{Index: a.index, Full: full || s.epoch != a.epoch || n.own.floor > s.index}
	if u.Full {
		s.epoch, s.index, s.networks = a.epoch, 0, nil
	}
	u.Shares = a.common.messages(u.Full, s.index, a.index)
	networks := make(map[string]struct{}, len(n.networks))
	for id := range n.networks {
		if a.rows[networkRow][id] == nil {
			continue
		}
		networks[id] = struct{}{}
		_, had := s.networks[id]
		u.Shares = append(u.Shares, a.networks[id].messages(!had, s.index, a.index)...)
	}
	for id := range s.networks {
		if _, ok := networks[id]; !ok {
			u.Forget = append(u.Forget, id)
		}
	}
	a.addOwn(&u, n.own, s.index)
	s.index, s.networks = a.index, networks
	return u, true
}

// addOwn adds what has changed since version in a node's own topic.
func (a *Assigner) addOwn(u *Update, own *topic, version uint64) {
	own.since(version, func(l *listing) {
		set := u.Set.of(l.row.kind)
		*set = append(*set, l.row.json(a.isIngress))
	})
	if u.Full {
		return
	}
	own.removedSince(version, func(g removedRow) {
		if r := a.rows[g.kind][g.key]; r == nil || !r.isListed(own) {
			keys := removals(&u.Remove, g.kind)
			*keys = append(*keys, g.key)
		}
	})
	for k := range rowKinds {
		keys := removals(&u.Remove, k)
		slices.Sort(*keys)
		*keys = slices.Compact(*keys) // keys that were added and removed again
	}
}

// isIngress reports whether a network is an ingress network. In that network, only a task's own node needs the address
// of an unpublished task, so it is in the node's own topic.
func (a *Assigner) isIngress(network string) bool {
	r := a.rows[networkRow][network]
	return r != nil && r.body.(networkBody).Ingress
}

// isListed reports whether a topic lists the row.
func (r *row) isListed(t *topic) bool {
	return slices.ContainsFunc(r.listings, func(l *listing) bool { return l.topic == t })
}

func (r *Rows) of(k rowKind) *[][]byte {
	return [rowKinds]*[][]byte{&r.Tasks, &r.Networks, &r.Services, &r.Endpoints, &r.Nodes, &r.VolumeSets}[k]
}

func removals(r *state.Removals, k rowKind) *[]string {
	return [rowKinds]*[]string{&r.Tasks, &r.Networks, &r.Services, &r.Endpoints, &r.Nodes, &r.VolumeSets}[k]
}
