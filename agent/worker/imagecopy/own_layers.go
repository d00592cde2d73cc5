package imagecopy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/system"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/moby/go-archive/compression"
)

const (
	// saveCost is roughly how many times faster an engine saves an image than the network transfers it.
	saveCost = 20
	// maxDonors is how many of the engine's own images one transfer reads.
	maxDonors = 3
	// maxLayerWindow bounds the memory for decompressing an own layer. A layer that needs more is downloaded.
	maxLayerWindow = 32 << 20
)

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
// layer although the engine has it if the layers below it differ, and always with containerd's store. It skips a donor
// image if saving that would be slower than the network. A failure affects only its own donor or layer.
func (x *Exchange) stageOwn(ctx context.Context, have inventory, layers []layer, report func(string)) error {
	var errs []error
	for range maxDonors {
		parts := x.missingParts(layers)
		donor, size := have.bestDonor(parts)
		slowerThanNetwork := x.cfg.Layers == nil && size*saveCost < donor.Size
		if size == 0 || slowerThanNetwork || ctx.Err() != nil {
			break
		}
		report("reading the layers that this node has")
		errs = append(errs, x.stageFromDonor(ctx, donor, parts))
		isDonor := func(own ownImage) bool { return own.ID == donor.ID }
		have.images = slices.DeleteFunc(slices.Clone(have.images), isDonor)
	}
	return errors.Join(errs...)
}

// stageFromDonor stages those parts that one image of this node has.
func (x *Exchange) stageFromDonor(ctx context.Context, donor ownImage, parts []part) error {
	image, err := x.open(ctx, donor.Image, 0)
	if err != nil {
		return fmt.Errorf("image %s: %w", donor.ID, err)
	}
	defer image.close()
	own := image.layers()
	var errs []error
	for _, p := range parts {
		i := slices.IndexFunc(own, func(l layer) bool {
			return l.digest == p.digest || l.diffID == p.digest // the second one has to be decompressed
		})
		if i < 0 || ctx.Err() != nil {
			continue
		}
		if err := x.stageFrom(ctx, image, own[i], p.layer); err != nil {
			x.staging.remove(p.layer)
			errs = append(errs, fmt.Errorf("layer %s: %w", p.digest, err))
		}
	}
	return errors.Join(errs...)
}

// stageFrom stages a layer from an image of this node, which has it in the same form, or compressed with gzip or zstd.
func (x *Exchange) stageFrom(ctx context.Context, image *opened, own, wanted layer) error {
	r, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() { w.CloseWithError(image.write(ctx, w, own, 0)) })
	defer writing.Wait()
	defer r.Close()
	if own.digest == wanted.digest {
		return x.staging.complete(wanted, 0, r)
	}
	compressed := bufio.NewReaderSize(r, copyBuffer)
	if head, _ := compressed.Peek(8); compression.Detect(head) == compression.Zstd { // an error comes again below
		content, err := zstd.NewReader(compressed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(maxLayerWindow))
		if err != nil {
			return err
		}
		defer content.Close()
		return x.staging.complete(wanted, 0, content)
	}
	content, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	return x.staging.complete(wanted, 0, content)
}
