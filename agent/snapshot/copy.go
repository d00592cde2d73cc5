package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"
)

// Copy copies a snapshot to dst, and returns the compressed size of the blocks that dst lacked. It verifies every block
// that it copies, and replaces nothing. A copy that is repeated after a failure uses the packs that have arrived. If
// dst already has the snapshot, Copy restores the blocks that dst has lost.
func Copy(ctx context.Context, dst *Repository, src Source, id string) (sent int64, err error) {
	h, from, done, err := src.open(ctx, id)
	if err != nil {
		return 0, err
	}
	defer done()

	if err := dst.checkOwner(ctx); err != nil {
		return 0, err
	}
	return dst.receive(ctx, h, from, func(newest *Header) error {
		if dst.isOffSite() && newest.Epoch > h.Epoch {
			return fmt.Errorf("epoch %d: %w (epoch %d)", h.Epoch, ErrSuperseded, newest.Epoch)
		}
		return nil
	})
}

// receive stores a snapshot whose blocks come from a feed. admit is asked before the first block and before the header;
// it gets the newest snapshot of the repository, or h if there is none.
func (r *Repository) receive(ctx context.Context, h *Header, from feed, admit func(*Header) error) (int64, error) {
	if h.Set != r.set {
		return 0, fmt.Errorf("snapshot %s belongs to another set of volumes", h.ID)
	}
	if err := r.writing.enter(ctx); err != nil {
		return 0, err
	}
	defer r.writing.leave()
	newest, _, err := r.admits(ctx, h, admit)
	if err != nil {
		return 0, err
	}
	if r.isOffSite() && newest.Epoch < h.Epoch {
		if err := r.inherit(ctx, newest.Epoch, h, from); err != nil {
			return 0, err
		}
	}
	store, err := r.store(ctx, h.Epoch)
	if err != nil {
		return 0, err
	}
	in := receiver{store: store, fits: r.fits, from: from, local: !r.isOffSite()}
	err = in.storeAll(ctx, h)
	if err == nil && !in.local {
		err = store.confirm(ctx)
	}
	if errors.Is(err, syscall.ENOSPC) {
		r.dropUnused(ctx, store, h.Epoch)
	}
	if err != nil {
		return in.sent, fmt.Errorf("snapshot %s: %w", h.ID, err)
	}
	if _, exists, err := r.admits(ctx, h, admit); exists || err != nil {
		return in.sent, err
	}
	return in.sent, r.writeHeader(ctx, h)
}

// inherit gives a new off-site epoch its own copies of the last epoch's packs that have blocks of h. The store makes
// them itself. Where it cannot, or the former holder has just removed a pack, the blocks are sent like any others.
func (r *Repository) inherit(ctx context.Context, last uint64, h *Header, from feed) error {
	old, err := r.store(ctx, last)
	if err != nil {
		return err
	}
	old.index.unmark()
	if _, err := old.mark(h, from); err != nil {
		return err
	}
	prefix := r.packPrefix(h.Epoch)
	arrived, err := r.backend.list(ctx, prefix)
	if err != nil {
		return err
	}
	live, _ := old.index.usage()
	packs, _ := old.index.list()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, p := range packs {
		if name := prefix + path.Base(p.name); live[p.number] > 0 && !p.damaged && arrived[name] == 0 {
			group.Go(func() error {
				if err := r.backend.clone(ctx, p.name, name); !errors.Is(err, fs.ErrNotExist) {
					return err
				}
				return nil
			})
		}
	}
	_ = group.Wait() // the blocks are then sent, which reports a lasting error
	return nil
}

// admits calls admit with the repository's newest snapshot, or with h if there is none. It returns that snapshot, and
// whether h is already stored.
func (r *Repository) admits(
	ctx context.Context, h *Header, admit func(*Header) error,
) (newest *Header, exists bool, err error) {
	headers, err := r.Snapshots(ctx)
	if err != nil {
		return nil, false, err
	}
	same, _ := findHeader(headers, h.ID)
	if same != nil && !slices.Equal(same.Root, h.Root) {
		return nil, true, fmt.Errorf("there is another snapshot with the ID %s", h.ID)
	}
	newest = &append(headers, *h)[0]
	return newest, same != nil, admit(newest)
}

// receiver stores the blocks of an incoming snapshot.
type receiver struct {
	packer
	from feed
	// local is set if the repository's own blocks are cheaper to read than the source's.
	local bool
	sent  int64
}

// storeAll stores the blocks of a snapshot that are lacking.
func (in *receiver) storeAll(ctx context.Context, h *Header) error {
	manifest := in.from.through(func(hashes []Hash, _ opener) ([]block, error) { return in.manifest(ctx, hashes) })
	if !in.local { // a manifest that is stored in one piece takes few requests to read
		if _, err := io.Copy(io.Discard, openManifest(h, manifest)); err != nil {
			return err
		}
	}

	queued := map[Hash]bool{}
	queue := readAhead{feed: in.from, open: checkBlock, visit: func(it item, b block) error {
		delete(queued, it.hash)
		return in.keep(ctx, it.hash, b)
	}}
	defer queue.close()

	var file *Entry
	err := walk(h, manifest, func(it item) error {
		if it.entry != nil {
			file = it.entry
			return nil
		}
		if queued[it.hash] || in.has(it.hash) {
			return nil
		}
		queued[it.hash] = true
		return queue.add(it, file.BlockLen(it.index))
	})
	if err != nil {
		return err
	}

	if err := queue.flush(); err != nil {
		return err
	}
	return in.flush(ctx)
}

// keep stores a block, unless it is there.
func (in *receiver) keep(ctx context.Context, h Hash, b block) error {
	if in.has(h) {
		return nil
	}
	in.sent += int64(len(b.frame))
	return in.add(ctx, h, b.frame)
}

// take fetches blocks, and stores those that are lacking.
func (in *receiver) take(ctx context.Context, hashes []Hash) ([]block, error) {
	blocks, err := in.from.read(hashes, openBlock)
	for i, b := range blocks {
		if err == nil {
			err = in.keep(ctx, hashes[i], b)
		}
	}
	return blocks, err
}

// manifest returns blocks of the manifest, and sees to it that they are stored.
func (in *receiver) manifest(ctx context.Context, hashes []Hash) ([]block, error) {
	var own, foreign []Hash
	for _, h := range hashes {
		if in.local && in.store.index.has(h) {
			own = append(own, h)
		} else {
			foreign = append(foreign, h)
		}
	}
	read, err := in.store.read(ctx, own, openBlock)
	if errors.Is(err, ErrDamaged) {
		return in.take(ctx, hashes)
	} else if err != nil {
		return nil, err
	}
	fetched, err := in.take(ctx, foreign)
	if err != nil {
		return nil, err
	}
	all, blocks := append(own, foreign...), append(read, fetched...)
	ordered := make([]block, len(hashes))
	for i, h := range hashes {
		ordered[i] = blocks[slices.Index(all, h)]
	}
	return ordered, nil
}
