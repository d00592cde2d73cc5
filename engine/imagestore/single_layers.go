package imagestore

import (
	"cmp"
	"context"
	"io"
	"os"
	"slices"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxLayerSizes bounds Store.layerSizes.
const maxLayerSizes = 10_000

// Layers returns the configuration of the image with a full ID, and the size of each layer's uncompressed archive.
func (s *Store) Layers(ctx context.Context, id string) (config []byte, sizes []int64, err error) {
	op := s.begin()
	defer op.end()
	e, m, err := op.intact(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	for i := range e.Layers {
		size, err := s.layerSize(ctx, e, m, i)
		if err != nil {
			return nil, nil, err
		}
		sizes = append(sizes, size)
	}
	config, err = os.ReadFile(s.blob(e.ID))
	return config, sizes, err
}

// WriteLayer writes the uncompressed archive of a layer of the image with a full ID. Like Save, it finds damage while
// it writes.
func (s *Store) WriteLayer(ctx context.Context, w io.Writer, id, diffID string) error {
	op := s.begin()
	defer op.end()
	e, m, err := op.intact(ctx, id)
	if err != nil {
		return err
	}
	i := slices.Index(e.Layers, digest.Digest(diffID))
	if i < 0 {
		return invalid("the image %s has no layer %.100q", short(e.ID), diffID)
	}
	out := &watchedWriter{w: w}
	err = s.readLayer(ctx, e, m, i, layerReady{}, func(r io.Reader) error {
		_, err := io.Copy(out, r)
		return err
	})
	if err != nil && !out.failed {
		return cmp.Or(s.checkLayersOf(ctx, []*entry{e}), err)
	}
	return err
}

// watchedWriter notes whether an error was the writer's.
type watchedWriter struct {
	w      io.Writer
	failed bool
}

func (w *watchedWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	w.failed = err != nil
	return n, err
}

// intact returns an image and its manifest, and holds its files. It fails if the image was found damaged and still has
// a damaged layer.
func (o *operation) intact(ctx context.Context, id string) (*entry, ocispec.Manifest, error) {
	e := o.listed(digest.Digest(id))
	if e == nil {
		return nil, ocispec.Manifest{}, noSuchImage(id)
	}
	o.s.mu.Lock()
	suspect := e.damaged
	o.s.mu.Unlock()
	if suspect {
		if err := o.s.checkLayersOf(ctx, []*entry{e}); err != nil {
			return nil, ocispec.Manifest{}, err
		}
	}
	m, err := o.s.manifest(e.Manifest)
	return e, m, err
}

// layerSize returns the size of a layer's uncompressed archive. It reads a compressed layer once to find that out.
func (s *Store) layerSize(ctx context.Context, e *entry, m ocispec.Manifest, i int) (size int64, err error) {
	if m.Layers[i].Digest == e.Layers[i] {
		return m.Layers[i].Size, nil
	}
	s.mu.Lock()
	size, known := s.layerSizes[e.Layers[i]]
	s.mu.Unlock()
	if known {
		return size, nil
	}
	if dirs := s.unpacked(e); dirs != nil {
		size, err = archiveSize(dirs[i])
	} else {
		err = s.readLayer(ctx, e, m, i, layerReady{}, func(r io.Reader) (err error) {
			size, err = io.Copy(io.Discard, r)
			return err
		})
	}
	if err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.layerSizes == nil || len(s.layerSizes) >= maxLayerSizes {
		s.layerSizes = map[digest.Digest]int64{}
	}
	s.layerSizes[e.Layers[i]] = size
	return size, nil
}

// archiveSize returns the size of the archive of an unpacked layer.
func archiveSize(dir string) (size int64, err error) {
	pieces, err := readPieces(dir)
	for _, p := range pieces {
		size += p.before + p.size
	}
	return size, err
}

// storedLayers returns the lowest count layers of the image with a configuration, and holds them. It returns nil
// unless another image begins with the same layers. As with Docker's classic store, an archive may leave those out.
func (o *operation) storedLayers(
	ctx context.Context, config ocispec.Descriptor, layers, count int,
) []ocispec.Descriptor {
	wanted, err := o.s.configured(ocispec.Manifest{Config: config, Layers: make([]ocispec.Descriptor, layers)})
	if err != nil {
		return nil
	}
	var others []digest.Digest
	o.s.mu.Lock()
	for id, e := range o.s.images {
		if !e.damaged && len(e.stems) >= count && e.stems[count-1] == wanted.stems[count-1] {
			others = append(others, id)
		}
	}
	o.s.mu.Unlock()
	reading := o.s.begin() // it also holds the other image's root file system, which the new one may want to recycle
	defer reading.end()
	for _, id := range others {
		stored, _, err := reading.lower(ctx, id)
		if err != nil {
			continue
		}
		for i, l := range stored[:count] {
			o.hold(o.s.blob(l.Digest), wanted.stems[i])
		}
		return stored[:count]
	}
	return nil
}
