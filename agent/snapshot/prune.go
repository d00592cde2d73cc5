package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"time"
)

// Each pack is read and verified about once in this time. Providers charge for what is read from a bucket.
const (
	scrubPeriod        = 24 * time.Hour
	scrubPeriodOffSite = 30 * 24 * time.Hour
)

// idlePacks is how many packs a Prune verifies at most if nothing has changed.
const idlePacks = 4

// indexRetryTime is the pause after a failed update of the pack index, which can take a request for each pack.
const indexRetryTime = time.Hour

// Retention says what Prune leaves.
type Retention struct {
	Keep Keep
	// Spared has the IDs of snapshots that stay. Dropped has those that go in any case, unless one is the newest.
	Spared, Dropped []string
	// Unsent has the chunks from which other places still lack the WAL. It stays, within the space limit.
	Unsent []WALStart
	// Idle is set if the volumes' files have not changed since the last Prune. Prune then makes few requests, however
	// large the volumes are.
	Idle bool
	// Epoch is the holder's. Off-site, Prune returns ErrSuperseded and removes nothing if there is a later one.
	Epoch uint64
	Now   time.Time
}

// pruneState is what one Prune tells the next.
type pruneState struct {
	last, swept, indexFailed time.Time
	// size, packs and unread are what the last sweep left.
	size          int64
	packs, unread int
	// broken has the snapshots whose manifests the last sweep could not read.
	broken map[string]bool
	// damage is the first damage that the last sweep has found, and damaged is the ID of the affected snapshot.
	damage  error
	damaged string
}

// repaired reports whether the damage that the last sweep has found is gone.
func (s *pruneState) repaired(store *blockStore, kept []Header) bool {
	if s.damage == nil {
		return false
	}
	if h, _ := findHeader(kept, s.damaged); h == nil {
		return true
	}
	missing, ok := errors.AsType[missingError](s.damage)
	return ok && store.index.has(missing.hash)
}

// Prune removes the snapshots that are not retained, and verifies a share of the packs that depends on the time since
// the last call. It sweeps away unused blocks when the repository has grown by a quarter, and otherwise once in a
// while. Off-site, it also updates the pack index. It may be interrupted at any moment.
//
// An error that wraps ErrDamaged names what was found, for as long as that lasts. The next snapshot or copy
// stores such blocks again.
func (r *Repository) Prune(ctx context.Context, keep Retention) error {
	if err := r.writing.enter(ctx); err != nil {
		return err
	}
	defer r.writing.leave()
	headers, unreadable, err := r.list(ctx)
	if err != nil {
		return err
	}
	if r.isOffSite() && len(headers) > 0 && headers[0].Epoch > keep.Epoch {
		return fmt.Errorf("epoch %d: %w (epoch %d)", keep.Epoch, ErrSuperseded, headers[0].Epoch)
	}
	if len(unreadable) > 0 {
		return r.removeUnreadable(ctx, unreadable)
	}
	kept, err := r.removeExpired(ctx, headers, keep)
	if err != nil {
		return err
	}
	dropped := slices.ContainsFunc(headers, func(h Header) bool { return keep.drops(headers, h) })
	store, err := r.store(ctx, keep.Epoch)
	if err != nil {
		return err
	}
	period, state := scrubPeriod, &r.pruned
	if r.isOffSite() {
		period = scrubPeriodOffSite
	}
	share := float64(keep.Now.Sub(cmp.Or(state.last, keep.Now))) / float64(period)
	state.last = keep.Now
	if share > 0 {
		if err := errors.Join(r.scrubHeaders(ctx, kept, share), store.scrub(ctx, share, keep.Idle)); err != nil {
			return err
		}
	}
	packs, size := store.index.list()
	grown := size > state.size+state.size/4 || len(packs) > state.packs+64
	harmed := unread(packs) > state.unread || slices.ContainsFunc(packs, func(p pack) bool { return p.damaged })
	wasFull := store.full.Swap(false)
	needsSpace := wasFull || dropped || grown
	isDue := !keep.Idle && keep.Now.Sub(state.swept) >= period/24
	err = state.damage
	if needsSpace || harmed || isDue || state.repaired(store, kept) { // only a sweep clears the damage
		err = r.sweep(ctx, store, kept, keep)
	}

	if r.isOffSite() && (err == nil || errors.Is(err, ErrDamaged)) {
		err = cmp.Or(err, r.tendPackIndex(ctx, store, keep, share))
	}
	return err
}

// tendPackIndex updates the pack index. With the probability share, it first reads all of it again, to find damage.
func (r *Repository) tendPackIndex(ctx context.Context, store *blockStore, keep Retention, share float64) error {
	if failed := r.pruned.indexFailed; !failed.IsZero() && keep.Now.Sub(failed).Abs() < indexRetryTime {
		return nil
	}
	if !keep.Idle && rand.Float64() < share {
		store.indexObjects = nil
	}

	if err := store.updatePackIndex(ctx); err != nil {
		r.pruned.indexFailed = keep.Now
		return fmt.Errorf("update the pack index: %w", err)
	}
	return nil
}

// removeExpired removes the headers and the WAL that are not retained, and returns the headers that stay.
func (r *Repository) removeExpired(ctx context.Context, headers []Header, keep Retention) (_ []Header, err error) {
	var m walMap
	open := r.openObject()
	if !r.isOffSite() || hasRun(headers) { // listings cost money
		if m, err = mapWAL(ctx, r); err != nil {
			return nil, err
		}
	}
	kept, needed := keep.plan(headers, m, !r.isOffSite() && r.Tight())
	for _, h := range headers {
		if stays, _ := findHeader(kept, h.ID); stays != nil {
			continue
		}
		if disk, isOwn := r.backend.(ownDisk); isOwn && !keep.drops(headers, h) {
			err = disk.expire(h.ID)
		} else {
			err = r.backend.remove(ctx, r.headerName(h.ID))
		}
		if err != nil {
			return nil, err
		}
	}
	return kept, r.pruneWAL(ctx, m, needed, open, headers, keep.Now)
}

func unread(packs []pack) (n int) {
	for _, p := range packs {
		if p.unread {
			n++
		}
	}
	return n
}

// scrubHeaders reads each header with the given probability, and writes a damaged one again from memory.
func (r *Repository) scrubHeaders(ctx context.Context, headers []Header, share float64) error {
	headers = slices.DeleteFunc(slices.Clone(headers), func(Header) bool { return rand.Float64() >= share })
	if len(headers) == 0 {
		return nil
	}
	sizes, err := r.backend.list(ctx, r.headerName(""))
	for _, h := range headers {
		name := r.headerName(h.ID)
		if size, listed := sizes[name]; err == nil && listed {
			if _, err = r.readHeader(ctx, name, size); errors.Is(err, ErrDamaged) {
				err = r.writeHeader(ctx, &h)
			}
		}
	}
	return err
}

// removeUnreadable removes damaged headers, once a second Prune has found them so: their blocks go with them.
func (r *Repository) removeUnreadable(ctx context.Context, names []string) error {
	before := r.pruned.broken
	r.pruned.broken = map[string]bool{}
	for _, name := range names {
		r.pruned.broken[name] = true
		if before[name] {
			if err := r.backend.remove(ctx, name); err != nil {
				return err
			}
		}
	}
	return damaged("the header of snapshot %s cannot be read", path.Base(names[0]))
}

// dropUnused frees the blocks of a copy that has run out of space. If that fails, Prune frees them, and reports errors.
func (r *Repository) dropUnused(ctx context.Context, store *blockStore, epoch uint64) {
	if headers, unreadable, err := r.list(ctx); err == nil && len(unreadable) == 0 {
		_ = r.sweep(ctx, store, headers, Retention{Epoch: epoch})
	}
}

// sweep removes the blocks that neither the kept snapshots nor those that are being read use.
func (r *Repository) sweep(ctx context.Context, store *blockStore, kept []Header, keep Retention) error {
	kept = append(kept, r.beingRead(keep.Now)...)
	waste := 0.25
	if r.isOffSite() {
		waste = 0.5 // so rewriting sends no more than has changed
		for _, dir := range []string{"index/", "packs/"} {
			if err := r.removeEpochs(ctx, dir, kept, keep.Epoch); err != nil {
				return err
			}
		}
		kept = slices.DeleteFunc(kept, func(h Header) bool { return h.Epoch != keep.Epoch })
	}
	state := &r.pruned
	before, sure := state.broken, true
	state.broken = map[string]bool{}
	packs, _ := store.index.list() // a pack that a reader's refresh adds later has missed the marking
	store.index.unmark()
	var found error
	for _, h := range kept {
		lacking, err := store.mark(&h, store.feed(ctx))
		if errors.Is(err, ErrDamaged) {
			// What the rest of this manifest names would be removed, so the damage has to be seen twice.
			state.broken[h.ID] = true
			sure = sure && before[h.ID]
		} else if err != nil {
			return err
		}
		if found == nil {
			found, state.damaged = cmp.Or(err, lacking), h.ID
		}
	}
	state.damage = found
	if !sure {
		state.swept = time.Time{}
		return found
	}
	if found != nil { // unreadable packs stay: they may hold the missing blocks, and a later read may succeed
		packs = slices.DeleteFunc(packs, func(p pack) bool { return p.unread })
	}
	if err := store.compact(ctx, packs, waste); err != nil {
		return err
	}
	packs, size := store.index.list()
	state.swept = keep.Now
	state.size = size
	state.packs = len(packs)
	state.unread = unread(packs)
	return found
}

// removeEpochs removes the objects that earlier epochs have below dir, if they have no snapshot left.
func (r *Repository) removeEpochs(ctx context.Context, dir string, kept []Header, own uint64) error {
	sizes, err := r.backend.list(ctx, dir+r.setDir)
	if err != nil {
		return err
	}
	for name := range sizes {
		epoch, err := strconv.ParseUint(path.Base(path.Dir(name)), 10, 64)
		if err == nil && epoch < own && !slices.ContainsFunc(kept, func(h Header) bool { return h.Epoch == epoch }) {
			if err := r.backend.remove(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// mark marks the blocks of a snapshot as in use. lacking names the first file with a missing block, and err means that
// the manifest cannot be read.
func (s *blockStore) mark(h *Header, from feed) (lacking, err error) {
	marking := from.through(func(hashes []Hash, open opener) ([]block, error) {
		for _, hash := range hashes {
			s.index.mark(hash)
		}
		return from.read(hashes, open)
	})

	var file string
	err = walk(h, marking, func(it item) error {
		if it.entry != nil {
			file = it.entry.Path
		} else if !s.index.mark(it.hash) && lacking == nil {
			lacking = fmt.Errorf("snapshot %s: %q: %w", h.ID, file, missingBlock(it.hash))
		}
		return nil
	})
	if err != nil {
		err = fmt.Errorf("snapshot %s: %w", h.ID, err)
	}
	return lacking, err
}

// compact removes the packs without marked blocks, which needs no space. Then it rewrites those that are damaged or
// have a larger unused share than waste, and the small ones if there are many.
func (s *blockStore) compact(ctx context.Context, packs []pack, waste float64) error {
	live, stored := s.index.usage()
	candidates := map[uint32]bool{}
	for _, p := range packs {
		candidates[p.number] = true
	}
	var unused, rewrite, small []pack
	now, _ := s.index.list()
	for _, p := range now {
		switch n := live[p.number]; {
		case !candidates[p.number]:
		case n == 0:
			unused = append(unused, p)
		case p.damaged || float64(n) < float64(stored[p.number])*(1-waste):
			rewrite = append(rewrite, p)
		case p.size < packSize/32:
			small = append(small, p)
		}
	}
	if err := s.remove(ctx, unused); err != nil {
		return err
	}
	if len(small) > 32 {
		rewrite = append(rewrite, small...)
	}
	for group := range slices.Chunk(rewrite, 16) {
		if err := s.rewrite(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

// rewrite stores the marked blocks of packs anew, and removes the packs.
func (s *blockStore) rewrite(ctx context.Context, packs []pack) error {
	out := packer{store: s}
	for _, p := range packs {
		rows, err := s.table(ctx, p)
		if errors.Is(err, ErrDamaged) {
			s.index.drop([]pack{p}, true) // the next refresh finds it empty
		}
		if err != nil {
			return err
		}
		// A block whose first slot is unmarked is unused, or has just been rewritten.
		rows = slices.DeleteFunc(rows, func(r row) bool {
			at, _ := s.index.find(r.hash)
			return !at.live || out.pending[r.hash]
		})
		for _, run := range s.runs(rows) {
			blocks, err := s.readRows(ctx, p.name, run, checkBlock)
			for i, b := range blocks {
				if err == nil && b.frame != nil {
					err = out.add(ctx, run[i].hash, b.frame)
				}
			}
			if err != nil {
				return err
			}
		}
	}
	if err := out.flush(ctx); err != nil {
		return err
	}
	return s.remove(ctx, packs)
}

// remove removes packs. If that fails they stay known as empty: the request may still take effect.
func (s *blockStore) remove(ctx context.Context, packs []pack) error {
	s.index.drop(packs, false)
	for _, p := range packs {
		if err := s.backend.remove(ctx, p.name); err != nil {
			return err
		}
	}
	s.index.drop(packs, true)
	return nil
}

// scrub reads each pack with the given probability, and discards the damaged blocks.
func (s *blockStore) scrub(ctx context.Context, share float64, idle bool) error {
	packs, _ := s.index.list()
	packs = slices.DeleteFunc(packs, func(pack) bool { return rand.Float64() >= share })
	if idle && len(packs) > idlePacks {
		rand.Shuffle(len(packs), func(i, j int) { packs[i], packs[j] = packs[j], packs[i] })
		packs = packs[:idlePacks]
	}
	for _, p := range packs {
		rows, err := s.table(ctx, p)
		for _, run := range s.runs(rows) {
			if err == nil {
				_, err = s.readRows(ctx, p.name, run, checkBlock)
			}
		}
		if isUnusable(err) {
			s.index.drop([]pack{p}, true)
			err = s.refresh(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
