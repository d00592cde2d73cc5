package snapshot

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	// parallelOffSite is how many reads an off-site store has under way at most.
	parallelOffSite = 32
	// readUnit is the most that one read takes from a node's disk, where a bad sector spoils the whole read. Off-site,
	// a read counts once in parallelOffSite for each readUnit that it has begun.
	readUnit = 1 << 20
	// nearGap is a number of unused bytes that is always cheaper to read than to skip.
	nearGap = BlockSize / 2
)

// parallelReads returns how many reads one operation may have under way.
func (s *blockStore) parallelReads() int {
	if s.isOffSite() {
		return parallelOffSite
	}
	return parallel
}

// admit waits until a read of this many bytes may begin. That bounds the connections and the memory of an off-site
// store's reads. The caller calls done when it no longer needs the bytes.
func (s *blockStore) admit(ctx context.Context, length int64) (done func(), _ error) {
	if !s.isOffSite() {
		return func() {}, nil
	}

	units := min(1+max(length, 0)/readUnit, parallelOffSite)
	if s.reads.Acquire(ctx, units) != nil {
		return nil, context.Cause(ctx)
	}
	return func() { s.reads.Release(units) }, nil
}

// readRows reads blocks of one pack, sorted by offset, with one request. A damaged block is left empty and discarded.
func (s *blockStore) readRows(ctx context.Context, name string, rows []row, open opener) ([]block, error) {
	start := rows[0].offset
	length := int64(rows[len(rows)-1].end() - start)
	done, err := s.admit(ctx, length)
	if err != nil {
		return nil, err
	}
	defer done()

	stored, err := s.backend.get(ctx, name, int64(start), length)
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

// feed returns a feed that calls read.
func (s *blockStore) feed(ctx context.Context) feed {
	return feed{
		read:      func(hashes []Hash, open opener) ([]block, error) { return s.read(ctx, hashes, open) },
		isOffSite: s.isOffSite(),
	}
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

		var hasChanged atomic.Bool
		group, reading := errgroup.WithContext(ctx)
		group.SetLimit(s.parallelReads())
		for _, run := range s.runs(rows) {
			group.Go(func() error {
				got, err := s.readRows(reading, names[run[0].pack], run, open)
				for i, b := range got {
					for _, position := range positions[run[i].hash] {
						blocks[position] = b
					}
				}
				if isUnusable(err) { // the other reads continue
					hasChanged.Store(true)
					return nil
				}
				return err
			})
		}

		err := group.Wait()
		if err == nil && hasChanged.Load() {
			err = s.refresh(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
}

// readThoroughly is read for the readers of a snapshot, who may be several. Before it reports a missing block, it waits
// for another reader's refresh, and then asks the packs themselves.
func (s *blockStore) readThoroughly(ctx context.Context, hashes []Hash, open opener) ([]block, error) {
	blocks, err := s.read(ctx, hashes, open)

	for _, renew := range []func(context.Context) error{s.refresh, s.distrustPackIndex} {
		if _, isMissing := errors.AsType[missingError](err); !isMissing {
			break
		}
		if err := renew(ctx); err != nil {
			return nil, err
		}
		blocks, err = s.read(ctx, hashes, open)
	}
	return blocks, err
}

// isUnusable reports whether an error says that an object is damaged or gone.
func isUnusable(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, fs.ErrNotExist) }

// missingError is about a block that a repository lacks, or has discarded.
type missingError struct {
	error
	hash Hash
}

func (e missingError) Unwrap() error { return e.error }

func missingBlock(h Hash) error {
	return missingError{damaged("block %x is missing or does not match its hash", h[:8]), h}
}

// runs sorts rows, and groups those that are read with one request. A run continues over a small gap, and off-site over
// any gap as long as half of its bytes are wanted.
func (s *blockStore) runs(rows []row) (all [][]row) {
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(a.pack, b.pack), cmp.Compare(a.offset, b.offset))
	})

	for len(rows) > 0 {
		n := s.runLength(rows)
		all = append(all, rows[:n])
		rows = rows[n:]
	}
	return all
}

// runLength returns how many of the sorted rows make the first run.
func (s *blockStore) runLength(rows []row) int {
	first := rows[0]
	wanted := first.length

	for i := 1; i < len(rows); i++ {
		last, next := rows[i-1], rows[i]
		wanted += next.length

		isNear := next.offset <= last.end()+nearGap
		continues := isNear && last.offset-first.offset <= readUnit
		if s.isOffSite() {
			continues = isNear || next.end()-first.offset <= 2*wanted
		}
		if next.pack != first.pack || !continues {
			return i
		}
	}
	return len(rows)
}
