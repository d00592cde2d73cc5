package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// A pack is written when it has this many bytes or blocks.
	packSize   = 8 << 20
	packBlocks = 16 << 10
	rowSize    = sha256.Size + 4
	// parallel is the number of requests that one operation has under way.
	parallel = 8
)

// row is a line of a pack's table.
type row struct {
	hash Hash
	place
}

// gate is a lock that is held across IO, and whose waiters can give up.
type gate chan struct{}

func (g gate) enter(ctx context.Context) error {
	select {
	case g <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (g gate) leave() { <-g }

// blockStore stores blocks in the packs below one prefix of a backend. A pack is an object with compressed blocks,
// followed by a table of their hashes and lengths, and the table's length.
type blockStore struct {
	backend backend
	sealer  sealer
	prefix  string
	// indexPrefix is where the pack index is, and reads limits the reads under way. Both are set only off-site.
	indexPrefix string
	reads       *semaphore.Weighted

	refreshing gate
	// usesPackIndex is set only in a store that does nothing but read. It is guarded by refreshing.
	usesPackIndex bool
	index         index
	// indexObjects is the pack index as updatePackIndex knows it, and nil before that has looked.
	indexObjects map[string]indexObject
	// full is set when a pack could not be written. The next Prune then frees what it can.
	full atomic.Bool
}

func (s *blockStore) isOffSite() bool { return s.indexPrefix != "" }

// refresh makes the index agree with the backend. A pack whose table is damaged counts as empty, until a later refresh
// can read it.
func (s *blockStore) refresh(ctx context.Context) error {
	if err := s.refreshing.enter(ctx); err != nil {
		return err
	}
	defer s.refreshing.leave()
	return s.refreshLocked(ctx)
}

func (s *blockStore) refreshLocked(ctx context.Context) error {
	known, _ := s.index.list()
	sizes, err := s.backend.list(ctx, s.prefix)
	if err != nil {
		return err
	}
	s.index.drop(slices.DeleteFunc(known, func(p pack) bool {
		size, listed := sizes[p.name]
		listed = listed && size == p.size && !p.unread
		if listed {
			delete(sizes, p.name)
		}
		return listed
	}), true)

	if s.usesPackIndex && len(sizes) > fewPacks {
		s.loadPackIndex(ctx, sizes)
	}

	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(s.parallelReads())
	for name, size := range sizes {
		group.Go(func() error {
			p := pack{name: name, size: size}
			table, err := s.table(ctx, p)
			p.unread = errors.Is(err, ErrDamaged)
			if err == nil || p.unread {
				s.index.add(p, table)
			} else if !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return nil
		})
	}
	return group.Wait()
}

// confirm returns an error unless the backend lists each pack of the index, with its size. That notices a store that
// loses what it has acknowledged, and a second writer.
func (s *blockStore) confirm(ctx context.Context) error {
	packs, _ := s.index.list()
	sizes, err := s.backend.list(ctx, s.prefix)
	for _, p := range packs {
		if err == nil && sizes[p.name] != p.size && !p.removed {
			err = fmt.Errorf("%w %s", ErrLost, p.name)
		}
	}
	return err
}

// table reads the table at the end of a pack.
func (s *blockStore) table(ctx context.Context, p pack) ([]row, error) {
	broken := damaged("the table of %s cannot be read", p.name)
	if p.size < 4 || p.size > 2*packSize {
		return nil, broken
	}

	tailSize := int64(4)
	if s.isOffSite() { // most tables then need no second request
		tailSize = min(p.size, max(4<<10, p.size/512))
	}
	tail, err := s.backend.get(ctx, p.name, p.size-tailSize, tailSize)
	if err != nil {
		return nil, err
	}

	length := int64(binary.BigEndian.Uint32(tail[tailSize-4:]))
	start := p.size - 4 - length
	if length == 0 || start < 0 {
		return nil, broken
	}

	stored := tail[max(0, tailSize-4-length) : tailSize-4]
	if rest := length - int64(len(stored)); rest > 0 {
		head, err := s.backend.get(ctx, p.name, start, rest)
		if err != nil {
			return nil, err
		}
		stored = append(head, stored...)
	}

	raw, err := s.sealer.openDocument(stored, p.name)
	table, isValid := parseTable(raw, start)
	if err != nil || !isValid {
		return nil, broken
	}
	for i := range table {
		table[i].pack = p.number
	}
	return table, nil
}

// parseTable reads an uncompressed table, whose blocks must end within size bytes.
func parseTable(raw []byte, size int64) (table []row, isValid bool) {
	if len(raw)%rowSize != 0 {
		return nil, false
	}

	var offset uint32
	for r := range slices.Chunk(raw, rowSize) {
		length := binary.BigEndian.Uint32(r[sha256.Size:])
		if length == 0 || length > 2*BlockSize || int64(offset+length) > size {
			return nil, false
		}
		table = append(table, row{Hash(r), place{offset: offset, length: length}})
		offset += length
	}
	return table, true
}

func appendTable(raw []byte, table []row) []byte {
	for _, r := range table {
		raw = binary.BigEndian.AppendUint32(append(raw, r.hash[:]...), r.length)
	}
	return raw
}

// packer collects blocks, and writes them as packs.
type packer struct {
	store *blockStore
	// fits, unless nil, may refuse a pack of a size.
	fits    func(size int) error
	name    string
	body    []byte
	frame   []byte // a buffer
	table   []row
	pending map[Hash]bool
}

func (p *packer) has(h Hash) bool { return p.pending[h] || p.store.index.has(h) }

// addData stores a block, unless it is there.
func (p *packer) addData(ctx context.Context, data []byte) (Hash, error) {
	h := Hash(sha256.Sum256(data))
	if p.has(h) {
		return h, nil
	}
	p.frame = compressor().EncodeAll(data, p.frame[:0])
	return h, p.add(ctx, h, p.frame)
}

func (p *packer) add(ctx context.Context, h Hash, frame []byte) error {
	if p.name == "" {
		p.name, p.pending = p.store.prefix+randomName(16), map[Hash]bool{}
	}
	start := len(p.body)
	p.body = p.store.sealer.seal(p.body, frame, blocksOf(p.name))
	p.table = append(p.table, row{h, place{offset: uint32(start), length: uint32(len(p.body) - start)}})
	p.pending[h] = true
	if len(p.body) < packSize && len(p.table) < packBlocks {
		return nil
	}
	return p.flush(ctx)
}

// flush writes what has been collected. After an error the packer is of no further use.
func (p *packer) flush(ctx context.Context) error {
	if len(p.table) == 0 {
		return nil
	}
	body := p.store.sealer.sealDocument(p.body, appendTable(nil, p.table), p.name)
	body = binary.BigEndian.AppendUint32(body, uint32(len(body)-len(p.body)))
	var err error
	if p.fits != nil {
		err = p.fits(len(body))
	}
	if err == nil {
		err = p.store.backend.put(ctx, p.name, body)
	}
	if err != nil {
		p.store.full.Store(true)
		return err
	}
	p.store.index.add(pack{name: p.name, size: int64(len(body))}, p.table)
	*p = packer{store: p.store, fits: p.fits, body: body[:0], table: p.table[:0]}
	return nil
}
