package uploadcache

import (
	"errors"
	"fmt"
	"io"

	"github.com/meshswarm/meshswarm/agent/api/delta"
)

// ErrNoBase means that the base of a delta was replaced, removed or damaged since the sender got its index.
var ErrNoBase = errors.New("the node no longer has the upload that this one refers to")

// Upload is the receipt of one delta.
type Upload struct {
	cache *Cache
	key   Key
	// base is nil if the delta has none, and draft if nothing is being kept.
	base  *entry
	draft *draft
	// room is what the disk could spare for all drafts when the upload began, in bytes.
	room int64
}

// Begin opens and checks the base of a delta, by the version in its header. Its only error is ErrNoBase. Otherwise the
// caller has to call Decode.
func (c *Cache) Begin(key Key, version uint64) (*Upload, error) {
	u := &Upload{cache: c, key: key, room: c.cfg.Room()}
	if version != 0 {
		u.base = c.openVerified(key, version)
		if u.base == nil {
			return nil, ErrNoBase
		}
	}

	if u.room > 0 {
		var err error
		if u.draft, err = newDraft(c.cfg.Dir, key.fileName(), c.cfg.Seal); err != nil {
			c.cfg.Logger.Warn("cache an upload", "err", err)
		}
	}
	return u, nil
}

// openVerified returns the base for a key if it has a version and is intact, or else nil.
func (c *Cache) openVerified(key Key, version uint64) *entry {
	base := c.openBase(key)
	if base == nil {
		return nil
	}
	if base.index.Version() != version {
		base.close()
		return nil
	}

	if err := base.verify(); err != nil {
		base.close()
		c.discard(base.name, err)
		return nil
	}
	return base
}

// Decode writes the archive of a delta whose header is read, and keeps it as the next base. If the delta breaks off,
// what has arrived is kept if it is more than the node had, so that the next attempt continues from there.
func (u *Upload) Decode(w io.Writer, r io.Reader) error {
	err := delta.Decode(w, r, store{u}, delta.MaxSize)

	isInvalid := errors.Is(err, delta.ErrInvalid)
	if u.draft != nil && !isInvalid && u.draft.chunks() > len(u.cache.Index(u.key)) {
		u.commit()
	}
	u.endDraft()

	if u.base != nil {
		u.base.close()
		if isInvalid { // the base may be the cause, and must not fail the next attempt too
			u.cache.discard(u.base.name, err)
		}
	}
	return err
}

func (u *Upload) commit() {
	if err := u.draft.commit(); err != nil {
		u.cache.cfg.Logger.Warn("cache an upload", "err", err)
	}
	u.endDraft()
	u.cache.Sweep(0)
}

func (u *Upload) endDraft() {
	if u.draft != nil {
		u.draft.abandon()
		u.cache.draftBytes.Add(-u.draft.size)
		u.draft = nil
	}
}

// store is an Upload as a delta.Store.
type store struct{ *Upload }

func (s store) Len() int {
	if s.base == nil {
		return 0
	}
	return len(s.base.index)
}

func (s store) Chunk(i int) ([]byte, error) {
	chunk, err := s.base.chunk(i)
	if err != nil {
		return nil, fmt.Errorf("%w: its base: %w", delta.ErrInvalid, err)
	}
	return chunk, nil
}

func (s store) Keep(chunk []byte) {
	if s.draft == nil || s.draft.chunks() == delta.MaxChunks {
		return
	}
	if s.cache.draftBytes.Load()+int64(len(chunk)) > min(s.room, maxDraftBytes) {
		return
	}

	before := s.draft.size
	s.draft.add(chunk)
	s.cache.draftBytes.Add(s.draft.size - before)
}

func (s store) Verified() {
	if s.draft != nil && s.draft.chunks() > 0 {
		s.commit()
	}
}
