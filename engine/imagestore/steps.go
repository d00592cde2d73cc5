package imagestore

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	// maxLayers is the most that Docker loads. The options of an overlay have space for a few more.
	maxLayers = 125
	// maxSteps bounds the index, which is in memory and is written for each step.
	maxSteps = 500
)

// Steps is a store with what builds need of it.
type Steps struct{ *Store }

// Step is a step of a build, which derives an image from its parent.
type Step struct {
	// Key is the cache key by which Cached finds the result. It may be empty.
	Key string
	// Parent has the lower layers. It is empty for an image from scratch.
	Parent digest.Digest
	// Config is the whole configuration. Extend sets its layers, and the platform if it has none.
	Config dockerspec.DockerOCIImage
	// Layer writes the new layer as an uncompressed archive. It may be nil. An archive without entries adds no layer.
	Layer func(io.Writer) error
}

// cached is what the index has about the result of a step.
type cached struct {
	// Step: only builds have asked for the image.
	Step bool      `json:"step,omitempty"`
	Keys []string  `json:"keys,omitempty"`
	Used time.Time `json:"used,omitzero"`
}

// hidden reports whether an image is only a step. List, Usage and Prune leave those out.
func (e *entry) hidden() bool { return e.Step && len(e.names) == 0 }

// publish marks an entry as an ordinary, listed image. It is passed to commit.
func publish(e *entry) { e.Step = false }

// Extend stores the result of a step. Containers can run from it, but it is not listed before Publish.
func (s Steps) Extend(ctx context.Context, step Step) (Image, error) {
	op := s.begin()
	defer op.end()
	layers, plain, err := op.lower(ctx, step.Parent)
	if err != nil {
		return Image{}, err
	}
	config := step.Config
	if step.Layer != nil {
		layer, err := op.putLayer(ctx, step.Layer)
		if err != nil {
			return Image{}, err
		}
		if layer.Size > 0 {
			layers = append(layers, layer)
			plain = append(plain, layer.Digest)
			if len(layers) > maxLayers {
				return Image{}, invalid("the image would have more than %d layers: join some steps", maxLayers)
			}
		} else if n := len(config.History); n > 0 {
			config.History = slices.Clone(config.History)
			config.History[n-1].EmptyLayer = true
		}
	}
	if config.OS == "" {
		config.Platform = platforms.DefaultSpec()
	}
	config.RootFS = ocispec.RootFS{Type: "layers", DiffIDs: plain}
	e, err := op.assemble(ctx, config, layers)
	if err != nil {
		return Image{}, err
	}
	e.Step = true
	return s.commit(e, nil, func(e *entry) { s.giveKey(e, step.Key) })
}

// lower holds an image, and returns its layers as they are stored, and their digests without compression.
func (o *operation) lower(ctx context.Context, id digest.Digest) ([]ocispec.Descriptor, []digest.Digest, error) {
	if id == "" {
		return nil, []digest.Digest{}, nil
	}
	e := o.existing(id)
	if e == nil {
		return nil, nil, noSuchImage(id.String())
	}
	m, err := o.s.manifest(e.Manifest)
	if err != nil {
		return nil, nil, err
	}
	if o.s.sharing != nil {
		_, err := o.s.convert(ctx, id)
		return m.Layers, slices.Clone(e.Layers), err
	}
	for i := range m.Layers {
		if o.s.hasLayer(e, m, i) {
			continue
		}
		r, err := o.s.openLayer(e, m, i) // another runtime has unpacked it
		if err != nil {
			return nil, nil, err
		}
		m.Layers[i], err = o.put(contextReader{ctx, r})
		r.Close()
		if err != nil {
			return nil, nil, err
		}
	}
	return m.Layers, slices.Clone(e.Layers), nil
}

// putLayer stores an archive as a blob. The size is 0 if it has no entries. write stays in the caller's goroutine:
// there, a panic ends a request, and not the node.
func (o *operation) putLayer(ctx context.Context, write func(io.Writer) error) (d ocispec.Descriptor, err error) {
	r, w := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		var err error
		in := bufio.NewReaderSize(contextReader{ctx, r}, 128<<10)
		if first, _ := in.Peek(1); len(first) == 0 || first[0] == 0 {
			_, err = io.Copy(io.Discard, in)
		} else {
			d, err = o.put(in)
		}
		r.CloseWithError(err)
		stored <- err
	}()
	failed := io.ErrUnexpectedEOF
	defer func() {
		w.CloseWithError(failed)
		err = cmp.Or(<-stored, failed)
	}()
	out := bufio.NewWriterSize(w, 128<<10)
	failed = write(out)
	if failed == nil {
		failed = out.Flush()
	}
	return // d belongs to the goroutine until the deferred function has waited for it
}

// assemble returns the image with a configuration, whose layers the operation holds. An EROFS file is left for RootFS.
func (o *operation) assemble(
	ctx context.Context, config dockerspec.DockerOCIImage, layers []ocispec.Descriptor,
) (*entry, error) {
	data, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	id, err := o.put(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	manifest, err := o.describe(id, layers)
	if err != nil {
		return nil, err
	}
	m, err := o.s.manifest(manifest)
	if err != nil {
		return nil, err
	}
	e, err := o.s.configured(m)
	if err != nil {
		return nil, err
	}
	o.holdImage(e)
	if o.s.sharing != nil {
		if err := o.s.makeLayers(ctx, e, m, layerReady{step: true}); err != nil {
			return nil, err
		}
	}
	return o.s.read(manifest)
}

// Cached returns the last result of the step with a key, and counts that as a use.
func (s Steps) Cached(key string) (Image, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.images {
		if slices.Contains(e.Keys, key) {
			e.Used = time.Now() // stored with the next change
			return e.Image, true
		}
	}
	return Image{}, false
}

// Publish makes an ordinary image of the result of a step, and gives it names, which other images lose.
func (s Steps) Publish(ctx context.Context, id digest.Digest, names []reference.Named) (Image, error) {
	op := s.begin()
	defer op.end()
	e := op.existing(id)
	if e == nil {
		return Image{}, noSuchImage(id.String())
	}
	if s.sharing == nil {
		if _, err := s.rootFS(ctx, id); err != nil {
			return Image{}, fmt.Errorf("make the image's root file system: %w", err)
		}
	}
	var tagged []reference.Named
	for _, name := range names {
		tagged = append(tagged, reference.TagNameOnly(name))
	}
	return s.commit(e, tagged, publish)
}
