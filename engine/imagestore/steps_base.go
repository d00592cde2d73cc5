package imagestore

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/distribution/reference"
)

// PullStep is Pull for a base image that only builds may find: it gets a key of the cache, and no name.
func (s Steps) PullStep(
	ctx context.Context, key string, ref reference.Named, o PullOptions, progress Progress,
) (Image, error) {
	return s.pullAs(ctx, key, ref, o, progress)
}

// LoadStep is PullStep for an archive with one image. It ignores the names in the archive.
func (s Steps) LoadStep(ctx context.Context, key string, r io.Reader) (Image, error) {
	op := s.begin()
	defer op.end()
	found, err := op.readImages(ctx, r)
	if err != nil {
		return Image{}, err
	}
	e, err := op.unpackLoaded(ctx, found[0], Progress(nil).serial())
	if err != nil {
		return Image{}, err
	}
	return s.commitStep(e, key)
}

// commitStep adds an image to the cache. An image that the store lists already stays listed.
func (s *Store) commitStep(e *entry, key string) (Image, error) {
	s.mu.Lock()
	if s.images[e.ID] != e {
		e.Step = true
	}
	s.mu.Unlock()
	return s.commit(e, nil, func(e *entry) { s.giveKey(e, key) })
}

// giveKey marks an image as just used, and moves a cache key to it from any other image. The key may be empty. The
// caller holds s.mu.
func (s *Store) giveKey(e *entry, key string) {
	e.Used = time.Now()
	if key == "" {
		return
	}
	for _, other := range s.images {
		other.Keys = slices.DeleteFunc(other.Keys, func(k string) bool { return k == key })
	}
	e.Keys = append(e.Keys, key)
}
