package snapshot

import (
	"context"
	"sync"
)

// The pack index of an off-site epoch is a few objects that repeat the tables of its packs, so that a reader need not
// ask each pack. It is only a cache. A table counts only for a pack that the store lists with the same size, and
// writers and verification never take a table from it. So nothing is skipped, pruned or declared sound on its word.

const (
	packIndexMagic = "MSVI\x01"
	// maxIndexObject bounds the stored size of an object of the pack index, so that one request reads it.
	maxIndexObject = maxS3Answer
	// fewPacks is the number of packs whose tables are not worth a request for the pack index.
	fewPacks = 3
)

// indexedPack is a record of the pack index.
type indexedPack struct {
	// name is the last element of the pack's name.
	name string
	size int64
	// table is the pack's table, uncompressed.
	table []byte
}

func (p indexedPack) append(b []byte) []byte {
	b = appendText(b, p.name)
	b = appendNumbers(b, uint64(p.size), uint64(len(p.table)))
	return append(b, p.table...)
}

// parsePackIndex returns the records of an object. Their tables point into raw.
func parsePackIndex(raw []byte) (packs []indexedPack, _ error) {
	f := fields{rest: raw}
	if string(f.bytes(len(packIndexMagic))) != packIndexMagic {
		return nil, damaged("an object of the pack index has an unknown format")
	}

	for len(f.rest) > 0 && !f.bad {
		p := indexedPack{name: f.text(), size: int64(f.number(2 * packSize))}
		p.table = f.bytes(int(f.number(uint64(len(f.rest)))))
		packs = append(packs, p)
	}
	if err := f.done(); err != nil {
		return nil, err
	}
	return packs, nil
}

// readIndexObject reads an object of the pack index. The error wraps ErrDamaged or fs.ErrNotExist if it is of no use.
func (s *blockStore) readIndexObject(ctx context.Context, name string, size int64) ([]indexedPack, error) {
	if size <= 0 || size > maxIndexObject {
		return nil, damaged("%s cannot be read", name)
	}

	stored, err := s.backend.get(ctx, name, 0, size)
	if err != nil {
		return nil, err
	}
	return parsePackIndex(s.sealer.open(stored, name))
}

// loadPackIndex adds those of the unknown packs to the index whose tables are in the pack index, and deletes them from
// the map, which has their sizes. It ignores all errors, because the packs have the same tables.
func (s *blockStore) loadPackIndex(ctx context.Context, unknown map[string]int64) {
	ctx = withoutPatience(ctx)
	objects, _ := s.backend.list(ctx, s.indexPrefix)

	var mu sync.Mutex
	var group sync.WaitGroup
	for name, size := range objects {
		done, err := s.admit(ctx, size)
		if err != nil {
			break
		}

		group.Go(func() {
			defer done()
			packs, _ := s.readIndexObject(ctx, name, size)

			mu.Lock()
			defer mu.Unlock()
			for _, p := range packs {
				s.addIndexed(p, unknown)
			}
		})
	}
	group.Wait()
}

func (s *blockStore) addIndexed(p indexedPack, unknown map[string]int64) {
	name := s.prefix + p.name
	if size, isListed := unknown[name]; !isListed || size != p.size {
		return
	}

	if table, isValid := parseTable(p.table, p.size); isValid {
		s.index.add(pack{name: name, size: p.size}, table)
		delete(unknown, name)
	}
}

// distrustPackIndex replaces all that was taken from the pack index with the packs' own tables.
func (s *blockStore) distrustPackIndex(ctx context.Context) error {
	if err := s.refreshing.enter(ctx); err != nil {
		return err
	}
	defer s.refreshing.leave()

	if !s.usesPackIndex {
		return nil
	}
	s.usesPackIndex = false

	packs, _ := s.index.list()
	s.index.drop(packs, true)
	return s.refreshLocked(ctx)
}
