package imagecopy

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// Open opens the image with an ID for a backup. It copies the image to this node first, if the engine lacks it. name is
// the image's name in a service. The caller closes the result.
func (x *Exchange) Open(ctx context.Context, id, name string) (*snapshot.ImageReader, error) {
	found, _, err := Lookup(ctx, x.cfg.Engine, id)
	if err == nil && found.ID == "" {
		var own string
		if own, err = x.Copy(ctx, id, name, func(string) {}); err == nil {
			found, _, err = Lookup(ctx, x.cfg.Engine, own)
		}
	}
	if err != nil {
		return nil, err
	}
	image, err := x.open(ctx, found, 0)
	if err != nil {
		return nil, err
	}
	r := &snapshot.ImageReader{ID: id, Root: image.id, Close: image.close}
	for _, digest := range slices.Sorted(maps.Keys(image.documents)) {
		r.Documents = append(r.Documents, image.documents[digest])
	}
	layers := map[string]layer{}
	for _, l := range image.layers() {
		layers[l.digest] = l
		r.Layers = append(r.Layers, snapshot.Layer{Digest: l.digest, Size: l.size})
	}
	r.WriteLayer = func(ctx context.Context, w io.Writer, digest string, offset int64) error {
		return image.write(ctx, w, layers[digest], offset)
	}
	return r, nil
}

// openStored follows the hashes of an image in an off-site store.
func openStored(r *snapshot.ImageReader) (*opened, error) {
	c := contents{Documents: r.Documents, Sizes: map[string]int64{}}
	for _, l := range r.Layers {
		c.Sizes[l.Digest] = l.Size
	}
	o, err := outlineOf(r.Root, c)
	if err != nil {
		return nil, err
	}
	write := func(ctx context.Context, w io.Writer, l layer, offset int64) error {
		return r.WriteLayer(ctx, w, l.digest, offset)
	}
	return &opened{outline: o, write: write, close: r.Close}, nil
}

// loadOpened streams an image into the engine.
func (x *Exchange) loadOpened(ctx context.Context, image *opened, plan loadPlan, report func(string)) (string, error) {
	count := 0
	return x.load(ctx, plan.id, func(w io.Writer) (string, error) {
		return plan.image.config, plan.writeWith(w, func(w io.Writer, l layer) error {
			count++
			report(fmt.Sprintf("reading layer %d of %d from the off-site backup", count, len(plan.needed)))
			return image.write(ctx, w, l, 0)
		})
	})
}
