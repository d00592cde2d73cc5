package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
)

// A backup of a swarm may have a list of the images that its state needs and no registry has. The list is written
// before the backup, and again when one of its images has arrived. It points to the layers, which backups share.

// maxImageList limits the stored size of a list, which is read in one request.
const maxImageList = 2 * packSize

// Image is an image that a backup names.
type Image struct {
	// Names are those in services, hooks and secrets, and ID is what they mean in the swarm.
	Names []string `json:"Names"`
	ID    string   `json:"ID"`
	// Root is the hash of the document from which all others are reached. It differs from ID if the image was read
	// from an engine with another kind of store. It is empty until all layers have arrived.
	Root string `json:"Root,omitempty"`
	// Documents are the image's configuration, plus its index and manifests if it has any.
	Documents [][]byte `json:"Documents,omitempty"`
	Layers    []Layer  `json:"Layers,omitempty"`
}

// ImageReader reads an image, from an off-site store or from an engine.
type ImageReader struct {
	Image
	// WriteLayer writes the layer with a digest, from an offset on.
	WriteLayer func(ctx context.Context, w io.Writer, digest string, offset int64) error
	Close      func()
}

// ErrNotUploaded means that a backup names an image whose upload had not ended.
var ErrNotUploaded = errors.New("its upload to the off-site store has not ended")

// ErrNoImage means that no backup names an image.
var ErrNoImage = errors.New("no backup names the image")

func (b Backup) imageList() string { return "images/" + b.dir() + "/" + b.ID }

// imageSealer has a key of its own, because holders of volumes may have the key of the backups' outer encryption.
func (o *OffSite) imageSealer() sealer { return newSealer(o.derive("images", keySize)) }

// Images returns the images that a backup names. The error is fs.ErrNotExist if the backup has no list, which is right
// only if its state does not ask for images (state.Backups.Images).
func (o *OffSite) Images(ctx context.Context, b Backup) ([]Image, error) {
	sizes, err := o.backend.list(ctx, "images/"+b.dir()+"/")
	if err != nil {
		return nil, err
	}
	return o.readImageList(ctx, b.imageList(), sizes)
}

func (o *OffSite) readImageList(ctx context.Context, name string, sizes map[string]int64) (list []Image, _ error) {
	data, err := o.readCompressed(ctx, name, sizes)
	if err != nil {
		return nil, fmt.Errorf("the list of images: %w", err)
	}
	if json.Unmarshal(data, &list) != nil {
		return nil, damaged("%s is no list of images", name)
	}
	return list, nil
}

func (o *OffSite) putImageList(ctx context.Context, name string, list []Image) error {
	data, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if len(data) > maxImageList-maxDocument {
		return fmt.Errorf("the list of images is larger than %d MiB", (maxImageList-maxDocument)>>20)
	}
	return o.backend.put(ctx, name, o.sealCompressed(name, data))
}

// noObjectError is fs.ErrNotExist for the object with this name.
type noObjectError string

func (e noObjectError) Error() string      { return string(e) + " is missing" }
func (noObjectError) Is(target error) bool { return target == fs.ErrNotExist }

// readCompressed returns the content of a list, or of a part of a layer. sizes is a listing that should have it.
func (o *OffSite) readCompressed(ctx context.Context, name string, sizes map[string]int64) ([]byte, error) {
	size, listed := sizes[name]
	if !listed {
		return nil, noObjectError(name)
	}
	if size == 0 || size > maxImageList {
		return nil, damaged("%s has %d bytes", name, size)
	}
	stored, err := o.backend.get(ctx, name, 0, size)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, noObjectError(name)
	} else if err != nil {
		return nil, err
	}
	data, err := imageDecompressor().DecodeAll(o.imageSealer().open(stored, name), nil)
	if err != nil || len(data) == 0 {
		return nil, damaged("%s cannot be read", name)
	}
	return data, nil
}

func (o *OffSite) sealCompressed(name string, data []byte) []byte {
	return o.imageSealer().seal(nil, imageCompressor().EncodeAll(data, nil), name)
}

func (o *OffSite) imageReader(image Image, parts map[string]int64) *ImageReader {
	write := func(ctx context.Context, w io.Writer, digest string, offset int64) error {
		i := slices.IndexFunc(image.Layers, func(l Layer) bool { return l.Digest == digest })
		if i < 0 {
			return fmt.Errorf("the image has no layer %s", digest)
		}
		return o.readLayer(ctx, w, image.Layers[i], offset, parts)
	}
	return &ImageReader{Image: image, WriteLayer: write, Close: func() {}}
}

// listParts lists the layers of a generation, and of the others in which images have layers.
func (o *OffSite) listParts(ctx context.Context, dir string, images []Image) (map[string]int64, error) {
	prefixes := map[string]bool{layersOf(dir): true}
	for _, image := range images {
		for _, l := range image.Layers {
			prefixes[path.Dir(l.Object)+"/"] = true
		}
	}

	parts := map[string]int64{}
	for prefix := range prefixes {
		sizes, err := o.backend.list(ctx, prefix)
		if err != nil {
			return nil, err
		}
		maps.Copy(parts, sizes)
	}
	return parts, nil
}

// CheckImages reads all objects of some of a backup's Images, each once. It returns an error or nil for each image, in
// the same order. The errors are those of ImageStore.Open and its reader.
func (o *OffSite) CheckImages(ctx context.Context, b Backup, images []Image) []error {
	parts, unlisted := o.listParts(ctx, b.dir(), images)
	checked := map[Layer]error{}
	check := func(image Image) error {
		if image.Root == "" {
			return ErrNotUploaded
		}
		if unlisted != nil {
			return unlisted
		}
		for _, l := range image.Layers {
			if _, done := checked[l]; !done {
				checked[l] = o.readLayer(ctx, io.Discard, l, 0, parts)
			}
			if checked[l] != nil {
				return checked[l]
			}
		}
		return nil
	}
	errs := make([]error, len(images))
	for i, image := range images {
		errs[i] = check(image)
	}
	return errs
}
