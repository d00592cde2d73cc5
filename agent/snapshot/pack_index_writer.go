package snapshot

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
)

const (
	// A new object of the pack index absorbs those that are up to mergeRatio times as large. So there are few objects,
	// and a table is uploaded again only when the object around it has grown by a fixed share.
	mergeRatio = 4
	// fullIndexObject is the size at which an object gets no further table. The largest table still fits behind it.
	fullIndexObject = maxIndexObject - 2*maxDocument
)

// indexObject is what the holder remembers of an object of the pack index.
type indexObject struct {
	size int64
	// packs has the sizes of its packs, by their whole names. It is empty if the object is damaged.
	packs map[string]int64
}

// isStale reports whether at most half of the object's packs are among those that exist.
func (o indexObject) isStale(existing map[string]int64) bool {
	current := 0
	for name, size := range o.packs {
		if existing[name] == size {
			current++
		}
	}
	return 2*current <= len(o.packs)
}

// indexWriter brings a pack index up to date. It may be interrupted at any moment.
type indexWriter struct {
	store *blockStore
	// existing has the sizes of the readable packs.
	existing map[string]int64

	// pending is the next object, and written has the packs of this and the earlier ones.
	pending    []byte
	pendingHas map[string]int64
	written    map[string]bool
}

// updatePackIndex adds the packs that the pack index lacks, and replaces its stale objects. After its first call, it
// makes no request unless there is such work. The caller has refreshed the store, and is its only writer.
func (s *blockStore) updatePackIndex(ctx context.Context) error {
	w := &indexWriter{store: s, existing: map[string]int64{}, written: map[string]bool{}}
	packs, _ := s.index.list()
	for _, p := range packs {
		if !p.unread && !p.removed {
			w.existing[p.name] = p.size
		}
	}

	if s.indexObjects != nil && !w.hasWork() {
		return nil
	}
	if err := s.listIndexObjects(ctx); err != nil || !w.hasWork() {
		return err
	}

	replaced := w.staleObjects()
	if err := w.addFromPacks(ctx, w.unindexed()); err != nil {
		return err
	}
	for _, name := range replaced {
		if err := w.addFromObject(ctx, name); err != nil {
			return err
		}
	}

	absorbed, err := w.absorbSmallObjects(ctx, replaced)
	if err != nil {
		return err
	}
	if err := w.flush(ctx); err != nil {
		return err
	}
	return s.removeIndexObjects(ctx, append(replaced, absorbed...))
}

// listIndexObjects makes indexObjects agree with the backend.
func (s *blockStore) listIndexObjects(ctx context.Context) error {
	sizes, err := s.backend.list(ctx, s.indexPrefix)
	if err != nil {
		return err
	}

	objects := map[string]indexObject{}
	for name, size := range sizes {
		o, isKnown := s.indexObjects[name]
		if !isKnown || o.size != size {
			packs, err := s.readIndexObject(ctx, name, size)
			if err != nil && !isUnusable(err) {
				return err
			}

			o = indexObject{size, map[string]int64{}}
			for _, p := range packs {
				o.packs[s.prefix+p.name] = p.size
			}
		}
		objects[name] = o
	}

	s.indexObjects = objects
	return nil
}

func (s *blockStore) removeIndexObjects(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := s.backend.remove(ctx, name); err != nil {
			return err
		}
		delete(s.indexObjects, name)
	}
	return nil
}

func (w *indexWriter) hasWork() bool {
	return len(w.unindexed()) > fewPacks || len(w.staleObjects()) > 0
}

// unindexed returns the packs that no object has.
func (w *indexWriter) unindexed() []string {
	left := maps.Clone(w.existing)
	for _, o := range w.store.indexObjects {
		for name, size := range o.packs {
			if left[name] == size {
				delete(left, name)
			}
		}
	}
	return slices.Collect(maps.Keys(left))
}

func (w *indexWriter) staleObjects() (names []string) {
	for name, o := range w.store.indexObjects {
		if o.isStale(w.existing) {
			names = append(names, name)
		}
	}
	return names
}

// absorbSmallObjects adds the tables of objects that are not much larger than the pending one, and returns their names.
func (w *indexWriter) absorbSmallObjects(ctx context.Context, except []string) (absorbed []string, _ error) {
	objects := w.store.indexObjects
	smallestFirst := slices.SortedFunc(maps.Keys(objects), func(a, b string) int {
		return cmp.Compare(objects[a].size, objects[b].size)
	})

	for _, name := range smallestFirst {
		if slices.Contains(except, name) {
			continue
		}

		size, pending := objects[name].size, int64(len(w.pending))
		if size > mergeRatio*pending || size+pending >= fullIndexObject {
			break
		}
		if err := w.addFromObject(ctx, name); err != nil {
			return nil, err
		}
		absorbed = append(absorbed, name)
	}
	return absorbed, nil
}

// addFromPacks reads the tables of packs, and adds them.
func (w *indexWriter) addFromPacks(ctx context.Context, names []string) error {
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelOffSite)

	for _, name := range names {
		group.Go(func() error {
			p := pack{name: name, size: w.existing[name]}
			table, err := w.store.table(ctx, p)
			if isUnusable(err) {
				w.store.index.forget(name) // the next refresh finds out what it is
				return nil
			} else if err != nil {
				return err
			}

			mu.Lock()
			defer mu.Unlock()
			return w.add(ctx, indexedPack{path.Base(name), p.size, appendTable(nil, table)})
		})
	}
	return group.Wait()
}

// addFromObject adds the tables in an object. If that is damaged, the next update takes them from the packs.
func (w *indexWriter) addFromObject(ctx context.Context, name string) error {
	packs, err := w.store.readIndexObject(ctx, name, w.store.indexObjects[name].size)
	if err != nil && !isUnusable(err) {
		return err
	}

	for _, p := range packs {
		if err := w.add(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// add appends a table to the pending object, unless its pack is gone or has been added.
func (w *indexWriter) add(ctx context.Context, p indexedPack) error {
	name := w.store.prefix + p.name
	if w.existing[name] != p.size || w.written[name] {
		return nil
	}

	if w.pending == nil {
		w.pending = []byte(packIndexMagic)
		w.pendingHas = map[string]int64{}
	}
	w.pending = p.append(w.pending)
	w.pendingHas[name] = p.size
	w.written[name] = true

	if len(w.pending) < fullIndexObject {
		return nil
	}
	return w.flush(ctx)
}

// flush stores the pending object.
func (w *indexWriter) flush(ctx context.Context) error {
	if w.pending == nil {
		return nil
	}

	s := w.store
	name := s.indexPrefix + randomName(16)
	stored := s.sealer.seal(nil, w.pending, name)
	w.pending = nil
	if err := s.backend.put(ctx, name, stored); err != nil {
		return err
	}

	s.indexObjects[name] = indexObject{int64(len(stored)), w.pendingHas}
	return nil
}
