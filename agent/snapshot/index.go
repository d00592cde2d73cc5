package snapshot

import (
	"bytes"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/internal/gcpolicy"
)

// place is where a block is stored.
type place struct{ pack, offset, length uint32 }

func (p place) end() uint32 { return p.offset + p.length }

// slot is a row of the index. Its shard and key hold 132 bits of the block's hash; reading verifies the whole hash.
type slot struct {
	key  [15]byte
	live bool // set by the marking of a sweep
	place
}

const slotSize = 28

// pack is what the index knows of a pack.
type pack struct {
	number uint32
	name   string
	size   int64
	// damaged is set if one of its blocks was discarded, and unread if its table cannot be read. removed is set once
	// its removal was requested, which may take effect even after an error.
	damaged, unread, removed bool
}

// index finds blocks in packs. It is sorted slices, because a map would need three times the memory.
type index struct {
	mu     sync.Mutex
	shards [4096][]slot
	packs  map[uint32]pack
	named  map[string]uint32
	last   uint32
	bytes  *atomic.Int64 // of the shards; it outlives the index
}

// searchLocked returns the shard of a hash, and the position of its first slot or of the one that it would have.
func (x *index) searchLocked(h Hash) (shard *[]slot, i int, found bool) {
	shard = &x.shards[int(h[0])<<4|int(h[1]>>4)]
	i, found = slices.BinarySearchFunc(*shard, &h, func(s slot, h *Hash) int {
		return bytes.Compare(s.key[:], h[2:17])
	})
	return shard, i, found
}

// add enters a pack, unless it is known. A block that is stored twice is found in the pack that was added last.
func (x *index) add(p pack, table []row) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.packs == nil {
		x.packs, x.named = map[uint32]pack{}, map[string]uint32{}
		x.bytes = new(atomic.Int64)
		runtime.AddCleanup(x, func(bytes *atomic.Int64) { gcpolicy.CountIndex(-bytes.Load()) }, x.bytes)
	}
	if x.named[p.name] != 0 {
		return
	}
	x.last++
	p.number = x.last
	x.packs[p.number], x.named[p.name] = p, p.number
	var grown int64
	for _, r := range table {
		shard, i, _ := x.searchLocked(r.hash)
		if n := len(*shard); n == cap(*shard) {
			*shard = append(make([]slot, 0, n+n/8+1), *shard...)
			grown += int64(n/8+1) * slotSize
		}
		r.pack = p.number
		*shard = slices.Insert(*shard, i, slot{key: [15]byte(r.hash[2:17]), place: r.place})
	}
	x.bytes.Add(grown)
	gcpolicy.CountIndex(grown)
}

// drop removes the blocks of packs. With forget it removes the packs, too; else they stay known, as empty ones.
func (x *index) drop(packs []pack, forget bool) {
	if len(packs) == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	gone := map[uint32]bool{}
	for _, p := range packs {
		gone[p.number], p.removed = true, true
		switch {
		case x.named[p.name] != p.number: // a refresh has already dropped it
		case forget:
			delete(x.packs, p.number)
			delete(x.named, p.name)
		default:
			x.packs[p.number] = p
		}
	}
	for i := range x.shards {
		x.shards[i] = slices.DeleteFunc(x.shards[i], func(s slot) bool { return gone[s.pack] })
	}
}

// forget removes a pack and its blocks.
func (x *index) forget(name string) {
	x.mu.Lock()
	p := pack{number: x.named[name], name: name}
	x.mu.Unlock()

	x.drop([]pack{p}, true)
}

// discard removes a damaged block, so that it counts as missing and is stored again.
func (x *index) discard(h Hash, at place) {
	x.mu.Lock()
	defer x.mu.Unlock()
	shard, _, _ := x.searchLocked(h)
	*shard = slices.DeleteFunc(*shard, func(s slot) bool { return s.place == at })
	if p, ok := x.packs[at.pack]; ok {
		p.damaged = true
		x.packs[at.pack] = p
	}
}

// find returns the slot of a block, and the name of its pack. The name is empty if the block is missing.
func (x *index) find(h Hash) (slot, string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if shard, i, found := x.searchLocked(h); found {
		return (*shard)[i], x.packs[(*shard)[i].pack].name
	}
	return slot{}, ""
}

func (x *index) has(h Hash) bool {
	_, name := x.find(h)
	return name != ""
}

// mark notes that a block is in use, and reports whether it is there. If it is stored twice, both count: the one that
// a sweep kept might be damaged.
func (x *index) mark(h Hash) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	shard, i, found := x.searchLocked(h)
	for ; i < len(*shard) && (*shard)[i].key == [15]byte(h[2:17]); i++ {
		(*shard)[i].live = true
	}
	return found
}

// unmark clears all marks.
func (x *index) unmark() {
	x.each(func(s *slot) { s.live = false })
}

func (x *index) each(f func(*slot)) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, shard := range x.shards {
		for i := range shard {
			f(&shard[i])
		}
	}
}

// usage returns the bytes of the marked blocks, and of all blocks, by the numbers of their packs.
func (x *index) usage() (live, stored map[uint32]int64) {
	live, stored = map[uint32]int64{}, map[uint32]int64{}
	x.each(func(at *slot) {
		stored[at.pack] += int64(at.length)
		if at.live {
			live[at.pack] += int64(at.length)
		}
	})
	return live, stored
}

// list returns the packs in the order of their addition, and their total size.
func (x *index) list() (packs []pack, size int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.packs {
		packs, size = append(packs, p), size+p.size
	}
	slices.SortFunc(packs, func(a, b pack) int { return int(a.number) - int(b.number) })
	return packs, size
}
