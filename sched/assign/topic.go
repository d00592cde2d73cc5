package assign

import (
	"slices"
	"sync"
)

// topic has the rows for a group of nodes: all nodes, those with tasks in a network, or a single node. The rows are in
// order of their last change, so that the changes since any index are found from the end, without searching the rest.
type topic struct {
	network     string // the topic's network, or ""
	addrNetwork string // the network whose addresses are in its shares
	private     bool   // it is for a single node, and so has no shares, hash or changes
	// first and last are the ends of the list of rows, with the latest change last.
	first, last *listing
	rows        int
	// removed has the rows that have left the topic, the latest last. Removals up to the index floor are forgotten, so
	// a node that is further behind needs the whole topic.
	removed []removedRow
	floor   uint64
	// listeners are the nodes that have tasks in the network.
	listeners map[string]struct{}
	// changes has the last indexes at which the topic changed, at least one. Between two of them, all listeners have
	// the same state.
	changes []uint64
	// hash is the sum of the rows' hashes, so it depends on neither their order nor the leader. hashes has its value at
	// each index in changes.
	hash   uint64
	hashes []uint64

	// The rest is a cache, which subscriptions fill while the topic does not change.
	mu sync.Mutex
	// updates has encoded shares that bring a listener up to date, by the index in changes that they start from.
	updates map[uint64][][]byte
	// full is the whole topic in encoded shares, as of index fullAt.
	full   [][]byte
	fullAt uint64
}

// listing is a row's entry in one topic.
type listing struct {
	row            *row
	topic          *topic
	onlyStateSince uint64 // since this index, only the endpoint's state has changed here
	hash           uint64 // its part of topic.hash
	prev           *listing
	next           *listing
}

type removedRow struct {
	kind    rowKind
	key     string
	version uint64
}

const (
	// minRemoved is how many removed rows a topic keeps at least. It keeps as many as it has rows, if that is more.
	minRemoved = 256
	// maxChanges is how many indexes of changes a topic keeps at least: ten seconds of the fastest rounds.
	maxChanges = 1024
	// maxUpdates limits the cache of updates, whose keys nodes can choose with their digests.
	maxUpdates = 64
)

// newTopic returns an empty topic that has all changes after index.
func newTopic(network string, index uint64) *topic {
	return &topic{
		network:     network,
		addrNetwork: network,
		floor:       index,
		listeners:   map[string]struct{}{},
		changes:     []uint64{index},
		hashes:      []uint64{0},
	}
}

// add appends l to the list.
func (t *topic) add(l *listing) {
	l.prev, l.next = t.last, nil
	if t.last != nil {
		t.last.next = l
	} else {
		t.first = l
	}
	t.last = l
	t.rows++
	if !t.private {
		l.hash = l.sharedHash()
		t.hash += l.hash
	}
}

// unlink removes l from the list.
func (t *topic) unlink(l *listing) {
	if l.prev != nil {
		l.prev.next = l.next
	} else {
		t.first = l.next
	}
	if l.next != nil {
		l.next.prev = l.prev
	} else {
		t.last = l.prev
	}
	t.rows--
	t.hash -= l.hash
}

// remove removes l, and records that for the listeners that have its row.
func (t *topic) remove(l *listing, version uint64) {
	t.unlink(l)
	t.removed = append(t.removed, removedRow{l.row.kind, l.row.key, version})
	if limit := max(minRemoved, t.rows); len(t.removed) > 2*limit {
		old := len(t.removed) - limit
		t.floor = t.removed[old-1].version
		t.removed = append([]removedRow(nil), t.removed[old:]...)
	}
}

// changedAt records that rows have changed or left at index.
func (t *topic) changedAt(index uint64) {
	if t.private {
		return
	}
	t.updates = nil
	if last := len(t.changes) - 1; t.changes[last] == index {
		t.hashes[last] = t.hash
		return
	}
	if len(t.changes) >= 2*maxChanges {
		t.changes = append(t.changes[:0], t.changes[maxChanges:]...)
		t.hashes = append(t.hashes[:0], t.hashes[maxChanges:]...)
	}
	t.changes = append(t.changes, index)
	t.hashes = append(t.hashes, t.hash)
}

// versionWith returns the last index at which the topic had a hash, or 0 if none is known.
func (t *topic) versionWith(hash uint64) uint64 {
	for i, h := range slices.Backward(t.hashes) {
		if h == hash {
			return t.changes[i]
		}
	}
	return 0
}

// since calls fn for the rows that have changed after version, the latest first.
func (t *topic) since(version uint64, fn func(*listing)) {
	for l := t.last; l != nil && l.row.version > version; l = l.prev {
		fn(l)
	}
}

// removedSince calls fn for the rows that have left after version, the latest first.
func (t *topic) removedSince(version uint64, fn func(removedRow)) {
	for i := len(t.removed) - 1; i >= 0 && t.removed[i].version > version; i-- {
		fn(t.removed[i])
	}
}

// unused reports whether the topic has neither rows nor listeners.
func (t *topic) unused() bool { return t.rows == 0 && len(t.listeners) == 0 }

// messages returns the encoded shares for a node that has the topic as of version. It returns the whole topic for
// version 0, or if the topic no longer has the changes since then.
func (t *topic) messages(version, index uint64) [][]byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if version == 0 || t.floor > version {
		return t.fullLocked(index)
	}
	return t.updatesLocked(version)
}

// updatesLocked returns the shares that lead from version to the present.
func (t *topic) updatesLocked(version uint64) [][]byte {
	i, exact := slices.BinarySearch(t.changes, version)
	switch {
	case i == len(t.changes), exact && i == len(t.changes)-1:
		return nil
	case !exact && i > 0:
		version = t.changes[i-1] // nothing has changed between
	}
	encoded, ok := t.updates[version]
	if !ok {
		for _, s := range t.shares(version) {
			encoded = append(encoded, s.encode()...)
		}
		if t.updates == nil || len(t.updates) >= maxUpdates {
			t.updates = map[uint64][][]byte{}
		}
		t.updates[version] = encoded
	}
	return encoded
}

// fullLocked returns a full copy of the topic at index, the current one, for new listeners. An older copy with its
// updates is just as good if there are few updates: many nodes may subscribe while the topic changes often.
func (t *topic) fullLocked(index uint64) [][]byte {
	if t.full == nil || t.floor > t.fullAt || !t.fewSince(t.fullAt) {
		t.full, t.fullAt = nil, index
		for _, s := range t.shares(0) {
			t.full = append(t.full, s.encode()...)
		}
	}
	return slices.Concat(t.full, t.updatesLocked(t.fullAt))
}

// fewSince reports whether the number of rows that have changed or left since version is at most a quarter of the
// topic's rows.
func (t *topic) fewSince(version uint64) bool {
	n := t.rows / 4
	for l := t.last; l != nil && l.row.version > version && n >= 0; l = l.prev {
		n--
	}
	for i := len(t.removed) - 1; i >= 0 && t.removed[i].version > version && n >= 0; i-- {
		n--
	}
	return n >= 0
}
