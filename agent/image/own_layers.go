package image

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/system"
	"github.com/klauspost/compress/gzip"
)

// saveCost is roughly how many times faster an engine saves an image than the network transfers it.
const saveCost = 20

// lister is an engine that can say which layers it has (client.Client). Any other gets all layers of an image.
type lister interface {
	ImageList(ctx context.Context, o dockerimage.ListOptions) ([]dockerimage.Summary, error)
	Info(ctx context.Context) (system.Info, error)
}

// ownImage is an image of this node's engine, with the diffIDs of its layers, the lowest first.
type ownImage struct {
	Image
	layers []string
}

// inventory is what this node's engine has.
type inventory struct {
	images []ownImage
	// hasManifests: the engine has containerd's store.
	hasManifests bool
}

// inspections remembers the images of the last inventory, by their IDs in the engine's list. Their layers never change.
type inspections struct {
	mu   sync.Mutex
	byID map[string]ownImage // never changed, only replaced
}

func (x *Exchange) inventory(ctx context.Context) (inventory, error) {
	engine, ok := x.cfg.Engine.(lister)
	if !ok {
		return inventory{hasManifests: true}, nil // an archive for that store suits all engines
	}
	info, err := engine.Info(ctx)
	if err != nil {
		return inventory{}, fmt.Errorf("ask the engine for its kind: %w", err)
	}
	list, err := engine.ImageList(ctx, dockerimage.ListOptions{})
	if err != nil {
		return inventory{}, fmt.Errorf("list images: %w", err)
	}
	x.inspected.mu.Lock()
	before := x.inspected.byID
	x.inspected.mu.Unlock()
	have := inventory{
		hasManifests: slices.Contains(info.DriverStatus, [2]string{"driver-type", "io.containerd.snapshotter.v1"}),
	}
	now := map[string]ownImage{}
	for _, listed := range list {
		own, known := before[listed.ID]
		if !known {
			i, err := x.cfg.Engine.ImageInspect(ctx, listed.ID)
			if err != nil {
				continue // removed meanwhile, or damaged: its layers come from another node
			}
			own = ownImage{Image{ID: i.ID, Size: i.Size}, i.RootFS.Layers}
		}
		now[listed.ID] = own
		have.images = append(have.images, own)
	}
	x.inspected.mu.Lock()
	defer x.inspected.mu.Unlock()
	x.inspected.byID = now
	return have, nil
}

// omittable returns how many of the lowest layers an archive may leave out, because an image of the engine has them in
// the same order.
func (have inventory) omittable(diffIDs []string) (count int) {
	if have.hasManifests {
		return 0
	}
	for _, own := range have.images {
		n := 0
		for n < min(len(diffIDs), len(own.layers)) && diffIDs[n] == own.layers[n] {
			n++
		}
		count = max(count, n)
	}
	return count
}

// bestDonor returns the engine's image that contains the most bytes of the missing parts, and that number of bytes.
func (have inventory) bestDonor(parts []part) (best ownImage, most int64) {
	for _, own := range have.images {
		var size int64
		for _, p := range parts {
			if slices.Contains(own.layers, p.diffID) {
				size += p.size - p.offset
			}
		}
		if size > most {
			best, most = own, size
		}
	}
	return best, most
}

// stageOwn stages layers from the engine's own images, so that they need not be downloaded. The archive needs such a
// layer although the engine has it if the layers below it differ, and always with containerd's store. It does nothing
// if saving the donor image would be slower than the network.
func (x *Exchange) stageOwn(ctx context.Context, have inventory, layers []layer, report func(string)) error {
	parts := x.missingParts(layers)
	donor, size := have.bestDonor(parts)
	slowerThanNetwork := x.cfg.Layers == nil && size*saveCost < donor.Size
	if size == 0 || slowerThanNetwork {
		return nil
	}
	report("reading the layers that this node has")
	image, err := x.open(ctx, donor.Image, 0)
	if err != nil {
		return err
	}
	defer image.close()
	own := image.layers()
	for _, p := range parts {
		i := slices.IndexFunc(own, func(l layer) bool {
			return l.digest == p.digest || l.diffID == p.digest // the second one has to be decompressed
		})
		if i < 0 {
			continue
		}
		if err := x.stageFrom(ctx, image, own[i], p.layer); err != nil {
			x.staging.remove(p.layer)
			return err
		}
	}
	return nil
}

// stageFrom stages a layer from an image of this node, which has it in the same form or compressed with gzip.
func (x *Exchange) stageFrom(ctx context.Context, image *opened, own, wanted layer) (err error) {
	r, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() { w.CloseWithError(image.write(ctx, w, own, 0)) })
	defer writing.Wait()
	defer r.Close()
	var content io.Reader = r
	if own.digest != wanted.digest {
		if content, err = gzip.NewReader(r); err != nil {
			return err
		}
	}
	return x.staging.complete(wanted, 0, content)
}
