package snapshot

import (
	"errors"
	"fmt"

	"golang.org/x/sync/semaphore"
)

const (
	// A window is closed when its items and blocks need this many bytes of memory, before compression.
	smallWindow = batchSize * BlockSize
	largeWindow = 2 * packSize
	// itemMemory is about what a queued item needs besides its texts and its block.
	itemMemory = 256
	// windowsAhead is how many large windows one reader may have.
	windowsAhead = 3
)

// largeWindows limits the large windows of the whole process, because a recovery restores all of a node's volumes at
// once. Nobody waits for it: a reader that gets none continues with small windows.
var largeWindows = semaphore.NewWeighted(windowsAhead + 1)

// readFunc returns the blocks that the hashes identify.
type readFunc func([]Hash, opener) ([]block, error)

// feed is where the blocks of a snapshot come from.
type feed struct {
	// read takes at most batchSize hashes, and one call at a time, unless the feed is off-site.
	read readFunc
	// isOffSite means that each request takes long and costs money.
	isOffSite bool
	// cancel ends all calls of read, for good. Only a readAhead of an off-site feed needs it.
	cancel func()
}

// through returns the same feed with another read function.
func (f feed) through(read readFunc) feed {
	f.read = read
	return f
}

// window is a sequence of items whose blocks are read together.
type window struct {
	items   []item
	hashes  []Hash
	memory  int
	isLarge bool // it counts in largeWindows

	// blocks and err are valid once fetched is closed.
	fetched chan struct{}
	blocks  []block
	err     error
}

func (w *window) release() {
	if w.isLarge {
		largeWindows.Release(1)
	}
}

// readAhead queues items, and passes them to visit in the same order, with their blocks. From an off-site feed it reads
// several large windows at once, each in its own goroutine. visit runs in the caller's.
type readAhead struct {
	feed  feed
	open  opener
	visit func(item, block) error

	filling *window
	pending []*window
	// path is that of the last entry that was visited.
	path string
}

// add queues an entry, or a block of the given length.
func (r *readAhead) add(it item, length int) error {
	if r.filling == nil {
		if err := r.begin(); err != nil {
			return err
		}
	}

	w := r.filling
	w.items = append(w.items, it)
	w.memory += itemMemory + length
	if it.entry == nil {
		w.hashes = append(w.hashes, it.hash)
	} else {
		w.memory += it.entry.textSize()
	}

	switch {
	case w.isLarge && w.memory >= largeWindow:
		r.fetch()
	case w.isLarge:
	case w.memory >= smallWindow, !r.feed.isOffSite && len(w.hashes) == batchSize:
		return r.flush()
	}
	return nil
}

// begin starts the next window. It finishes earlier ones until there is room for a large one, or none is left.
func (r *readAhead) begin() error {
	for r.feed.isOffSite {
		if len(r.pending) < windowsAhead && largeWindows.TryAcquire(1) {
			r.filling = &window{isLarge: true}
			return nil
		}
		if len(r.pending) == 0 {
			break
		}
		if err := r.finishOldest(); err != nil {
			return err
		}
	}

	r.filling = &window{}
	return nil
}

// fetch closes the window that is being filled, and asks for its blocks.
func (r *readAhead) fetch() {
	w := r.filling
	w.fetched = make(chan struct{})
	r.pending = append(r.pending, w)
	r.filling = nil

	read := func(open opener) {
		defer close(w.fetched)
		w.blocks, w.err = r.feed.read(w.hashes, open)
	}
	if w.isLarge {
		go read(keepAuthentic) // the blocks wait in compressed form
	} else {
		read(r.open)
	}
}

// flush visits all items that are queued.
func (r *readAhead) flush() error {
	if r.filling != nil {
		r.fetch()
	}

	for len(r.pending) > 0 {
		if err := r.finishOldest(); err != nil {
			return err
		}
	}
	return nil
}

// finishOldest waits for the oldest window, and visits its items.
func (r *readAhead) finishOldest() error {
	w := r.pending[0]
	r.pending[0] = nil
	r.pending = r.pending[1:]
	defer w.release()

	<-w.fetched
	if w.err != nil {
		return r.nameFile(w.items, w.err)
	}

	for _, it := range w.items {
		var b block
		if it.entry != nil {
			r.path = it.entry.Path
		} else {
			var err error
			if b, err = r.nextBlock(w, it.hash); err != nil {
				return r.nameFile(nil, err)
			}
		}

		if err := r.visit(it, b); err != nil {
			return err
		}
	}
	return nil
}

// nextBlock takes the first block out of a window.
func (r *readAhead) nextBlock(w *window, h Hash) (block, error) {
	b := w.blocks[0]
	w.blocks[0] = block{}
	w.blocks = w.blocks[1:]
	if !w.isLarge {
		return b, nil
	}

	if b, err := r.open(h, b.frame); err == nil {
		return b, nil
	}

	// This lets the store discard the damaged block, and look for a duplicate.
	again, err := r.feed.read([]Hash{h}, r.open)
	if err != nil {
		return block{}, err
	}
	return again[0], nil
}

// nameFile adds the file's path to an error about a missing block. upcoming are the items that were to be visited next.
func (r *readAhead) nameFile(upcoming []item, err error) error {
	missing, isMissing := errors.AsType[missingError](err)
	if !isMissing {
		return err
	}

	path := r.path
	for _, it := range upcoming {
		if it.entry != nil {
			path = it.entry.Path
		} else if it.hash == missing.hash {
			break
		}
	}

	if path == "" {
		return err
	}
	return fmt.Errorf("%q: %w", path, err)
}

// close drops what is still queued, and waits for the goroutines.
func (r *readAhead) close() {
	if r.filling != nil {
		r.filling.release()
	}

	for _, w := range r.pending {
		r.feed.cancel()
		<-w.fetched
		w.release()
	}
}
