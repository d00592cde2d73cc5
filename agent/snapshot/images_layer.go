package snapshot

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
)

// layerPart is how many bytes of a layer each of its objects has, except for the last.
const layerPart = 4 << 20

// Both functions fail only for invalid options.
var (
	imageCompressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(1<<20), zstd.WithLowerEncoderMem(true))
		return e
	})
	imageDecompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxImageList), zstd.WithDecoderConcurrency(1))
		return d
	})
)

// Layer is a layer of an Image.
type Layer struct {
	// Digest is the hash of its Size bytes.
	Digest string `json:"Digest"`
	Size   int64  `json:"Size"`
	// Object is how the names of its parts begin: layers/SWARM/RANDOM-TIME. A layer that was pruned gets another name
	// when it is uploaded again, so a late deletion cannot hit it.
	Object string `json:"Object"`
}

func layersOf(swarm string) string { return "layers/" + swarm + "/" }

func newLayerObject(swarm string, now time.Time) string {
	return fmt.Sprintf("%s%s-%d", layersOf(swarm), randomName(6), now.UnixMilli())
}

// parsePart returns the Layer.Object of a part's name, and the time at which its upload began.
func parsePart(name string) (object string, began time.Time, ok bool) {
	fields := strings.Split(path.Base(name), "-")
	if len(fields) != 3 {
		return "", began, false
	}
	ms, err := strconv.ParseInt(fields[1], 10, 64)
	return strings.TrimSuffix(name, "-"+fields[2]), time.UnixMilli(ms), err == nil
}

func (l Layer) parts() int64 { return (l.Size + layerPart - 1) / layerPart }

func (l Layer) part(i int64) string { return fmt.Sprintf("%s-%d", l.Object, i) }

// isIn reports whether a listing has all parts of the layer.
func (l Layer) isIn(parts map[string]int64) bool { return l.missingPart(parts) == "" }

// missingPart returns the name of the first part that a listing lacks, or "".
func (l Layer) missingPart(parts map[string]int64) string {
	for i := range l.parts() {
		if parts[l.part(i)] == 0 {
			return l.part(i)
		}
	}
	return ""
}

// readLayer writes a layer from an offset on. Each part is authenticated, and a whole layer must match its digest.
func (o *OffSite) readLayer(ctx context.Context, w io.Writer, l Layer, offset int64, parts map[string]int64) error {
	sum := sha256.New()
	for i := offset / layerPart; i < l.parts(); i++ {
		data, err := o.readCompressed(ctx, l.part(i), parts)
		if err != nil {
			return err
		}
		if int64(len(data)) != min(layerPart, l.Size-i*layerPart) {
			return damaged("%s has the wrong length", l.part(i))
		}
		sum.Write(data)
		if _, err := w.Write(data[max(0, offset-i*layerPart):]); err != nil {
			return err
		}
	}
	if offset < layerPart && fmt.Sprintf("sha256:%x", sum.Sum(nil)) != l.Digest {
		return damaged("the parts of %s do not match their hash", l.Object)
	}
	return nil
}

// putLayer uploads those parts of a layer that a listing lacks, and adds them to it. If the source gives other bytes
// than the digest says, it removes them again.
func (o *OffSite) putLayer(ctx context.Context, from *ImageReader, l Layer, parts map[string]int64) error {
	r, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() { w.CloseWithError(from.WriteLayer(ctx, w, l.Digest, 0)) })
	defer writing.Wait()
	defer r.Close()
	sum, buffer := sha256.New(), make([]byte, min(layerPart, l.Size))
	var added []string
	for i := range l.parts() {
		data, name := buffer[:min(layerPart, l.Size-i*layerPart)], l.part(i)
		if _, err := io.ReadFull(r, data); err != nil {
			return fmt.Errorf("read layer %s: %w", l.Digest, err)
		}
		sum.Write(data)
		if i == l.parts()-1 && fmt.Sprintf("sha256:%x", sum.Sum(nil)) != l.Digest {
			errs := []error{fmt.Errorf("the engine's layer %s does not match its hash", l.Digest)}
			for _, name := range added {
				errs = append(errs, o.backend.remove(ctx, name))
				delete(parts, name)
			}
			return errors.Join(errs...)
		}
		if parts[name] > 0 {
			continue
		}
		stored := o.sealCompressed(name, data)
		if err := o.backend.put(ctx, name, stored); err != nil {
			return err
		}
		parts[name], added = int64(len(stored)), append(added, name)
	}
	return nil
}
