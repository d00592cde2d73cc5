package assign

import (
	"slices"

	"github.com/meshswarm/meshswarm/state"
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
	digest   *Digest             // what it has from earlier sessions; nil after the first Update
}

// Update is what a node has to receive.
type Update struct {
	// Index is the store's index of the node's assignments after this Update.
	Index uint64
	// Full is set if it replaces all of the node's assignments. Otherwise it is based on the Update before it.
	Full bool
	// Shares are the parts that other nodes receive, too. Each is a separate message (Set.Share), and read-only.
	Shares [][]byte
	// Hashes has the new hash of each topic that has Shares, by network; "" is the common topic.
	Hashes map[string]uint64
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

// Resume makes the first Update contain only what differs from the node's digest. That Update is never Empty, so the
// node learns its index. Call it before Next. A digest that is nil or too large has no effect, and a false one harms
// only its node: the digest never decides which topics the node gets.
func (s *Subscription) Resume(d *Digest) {
	if d != nil && d.isUsable() {
		s.digest = d
	}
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
	n := len(u.Shares) + len(u.Hashes) + len(u.Forget)
	for k := range rowKinds {
		n += len(*u.Set.of(k)) + len(*removals(&u.Remove, k))
	}
	return n == 0 && !u.Full
}

// Next returns what has changed for the node since the last call. It returns all assignments if full is true, on the
// first call without Resume, and when the Assigner no longer has the changes since then. ok is false while the Assigner
// does not have the node.
func (s *Subscription) Next(full bool) (u Update, ok bool) {
	a := s.a
	a.mu.RLock()
	defer a.mu.RUnlock()
	n := a.nodes[s.node]
	if n == nil || !n.exists {
		return Update{}, false
	}
	u = Update{Index: a.index, Hashes: map[string]uint64{}}
	if s.digest != nil && !full {
		s.resume(&u, n)
	} else {
		u.Full = full || s.epoch != a.epoch || n.own.floor > s.index
		s.advance(&u, n)
	}
	s.epoch, s.index, s.digest = a.epoch, a.index, nil
	return u, true
}

// advance adds what has changed since the last Update, or everything if u is a full one.
func (s *Subscription) advance(u *Update, n *nodeInfo) {
	if u.Full {
		s.index, s.networks = 0, nil
	}
	s.addShared(u, n, func(*topic) uint64 { return s.index })
	s.a.addOwn(u, n.own, s.index)
}

// resume adds what differs from the node's digest.
func (s *Subscription) resume(u *Update, n *nodeInfo) {
	s.networks = keys{}
	for id := range s.digest.Topics {
		if id != "" {
			s.networks[id] = struct{}{}
		}
	}
	s.addShared(u, n, func(t *topic) uint64 { return t.versionWith(s.digest.Topics[t.network]) })
	s.a.addOwnDifferences(u, n.own, s.digest)
	u.Hashes[""] = s.a.common.hash // even if nothing differs
}

// addShared adds the changes of the topics that the node shares with others, and updates s.networks. versionOf returns
// the version of a topic that the node has already, or 0 if that is unknown.
func (s *Subscription) addShared(u *Update, n *nodeInfo, versionOf func(*topic) uint64) {
	a := s.a
	u.addTopic(a.common, versionOf(a.common))
	networks := make(keys, len(n.networks))
	for id := range n.networks {
		if a.rows[networkRow][id] == nil {
			continue
		}
		networks[id] = struct{}{}
		var version uint64
		if _, had := s.networks[id]; had {
			version = versionOf(a.networks[id])
		}
		u.addTopic(a.networks[id], version)
	}
	for id := range s.networks {
		if _, ok := networks[id]; !ok {
			u.Forget = append(u.Forget, id)
		}
	}
	s.networks = networks
}

// addTopic adds what has changed in a shared topic since version.
func (u *Update) addTopic(t *topic, version uint64) {
	if shares := t.messages(version, u.Index); len(shares) > 0 {
		u.Shares = append(u.Shares, shares...)
		u.Hashes[t.network] = t.hash
	}
}

// addOwnDifferences adds the rows in which a node's own topic differs from its digest.
func (a *Assigner) addOwnDifferences(u *Update, own *topic, d *Digest) {
	own.since(0, func(l *listing) {
		r := l.row
		if hash, has := d.of(r.kind)[r.key]; !has || hash != r.ownHash(a.isIngress) {
			set := u.Set.of(r.kind)
			*set = append(*set, r.json(a.isIngress))
		}
	})
	for kind := range rowKinds {
		for key := range d.of(kind) {
			if r := a.rows[kind][key]; r == nil || !r.isListed(own) {
				keys := removals(&u.Remove, kind)
				*keys = append(*keys, key)
			}
		}
	}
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
