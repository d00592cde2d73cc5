package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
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

	refreshing gate
	index      index
	// full is set when a pack could not be written. The next Prune then frees what it can.
	full atomic.Bool
}

// refresh makes the index agree with the backend. A pack whose table is damaged counts as empty, until a later refresh
// can read it.
func (s *blockStore) refresh(ctx context.Context) error {
	if err := s.refreshing.enter(ctx); err != nil {
		return err
	}
	defer s.refreshing.leave()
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
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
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
			err = fmt.Errorf("the store has lost %s during the copy", p.name)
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
	tail, err := s.backend.get(ctx, p.name, p.size-4, 4)
	if err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(tail))
	start := p.size - 4 - length
	if length == 0 || start < 0 {
		return nil, broken
	}
	stored, err := s.backend.get(ctx, p.name, start, length)
	if err != nil {
		return nil, err
	}
	raw, err := s.sealer.openDocument(stored, p.name)
	if err != nil || len(raw)%rowSize != 0 {
		return nil, broken
	}
	var table []row
	var offset uint32
	for r := range slices.Chunk(raw, rowSize) {
		length := binary.BigEndian.Uint32(r[sha256.Size:])
		if length == 0 || length > 2*BlockSize || int64(offset+length) > start {
			return nil, broken
		}
		table = append(table, row{Hash(r), place{p.number, offset, length}})
		offset += length
	}
	return table, nil
}

// readRows reads blocks of one pack, sorted by offset, with one request. A damaged block is left empty and discarded.
func (s *blockStore) readRows(ctx context.Context, name string, rows []row, open opener) ([]block, error) {
	start, last := rows[0].offset, rows[len(rows)-1]
	stored, err := s.backend.get(ctx, name, int64(start), int64(last.offset+last.length-start))
	if err != nil {
		return nil, err
	}
	blocks := make([]block, len(rows))
	for i, r := range rows {
		frame := s.sealer.open(stored[r.offset-start:][:r.length], blocksOf(name))
		if blocks[i], err = open(r.hash, frame); err != nil {
			s.index.discard(r.hash, r.place)
		}
	}
	return blocks, nil
}

// reader returns read as a readFunc.
func (s *blockStore) reader(ctx context.Context) readFunc {
	return func(hashes []Hash, open opener) ([]block, error) { return s.read(ctx, hashes, open) }
}

// read returns blocks. It tries again if a block is damaged or its pack is gone, because the block may be stored twice,
// or a sweep may have moved it.
func (s *blockStore) read(ctx context.Context, hashes []Hash, open opener) ([]block, error) {
	blocks := make([]block, len(hashes))
	for attempt := 0; ; attempt++ {
		var rows []row
		names := map[uint32]string{}
		positions := map[Hash][]int{}
		for i, h := range hashes {
			if blocks[i].frame != nil {
				continue
			}
			at, name := s.index.find(h)
			if name == "" || attempt == 4 {
				return nil, missingBlock(h)
			}
			positions[h] = append(positions[h], i)
			if len(positions[h]) == 1 {
				rows, names[at.pack] = append(rows, row{h, at.place}), name
			}
		}
		if len(rows) == 0 {
			return blocks, nil
		}
		var group errgroup.Group
		group.SetLimit(parallel)
		for _, run := range runs(rows) {
			group.Go(func() error {
				got, err := s.readRows(ctx, names[run[0].pack], run, open)
				for i, b := range got {
					for _, position := range positions[run[i].hash] {
						blocks[position] = b
					}
				}
				return err
			})
		}
		err := group.Wait()
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
			err = s.refresh(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
}

// missingError is about a block that a repository lacks, or has discarded.
type missingError struct {
	error
	hash Hash
}

func (e missingError) Unwrap() error { return e.error }

func missingBlock(h Hash) error {
	return missingError{damaged("block %x is missing or does not match its hash", h[:8]), h}
}

// isNear reports whether a later row is close enough to be read together with r.
func (r row) isNear(next row) bool {
	return next.pack == r.pack && next.offset <= r.offset+r.length+BlockSize/2
}

// runs sorts rows, and groups those that are near each other in one pack.
func runs(rows []row) (all [][]row) {
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.pack, b.pack), cmp.Compare(a.offset, b.offset))
	})
	start := 0
	for i, r := range rows {
		next := i + 1
		isLong := r.offset-rows[start].offset > 1<<20
		if next == len(rows) || !r.isNear(rows[next]) || isLong {
			all = append(all, rows[start:next])
			start = next
		}
	}
	return all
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
	var raw []byte
	for _, r := range p.table {
		raw = binary.BigEndian.AppendUint32(append(raw, r.hash[:]...), r.length)
	}
	body := p.store.sealer.sealDocument(p.body, raw, p.name)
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
