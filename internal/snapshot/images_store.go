package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"time"
)

// layerGrace is how long a layer that no backup names is safe from pruning, from the start of its upload. It covers
// the uploads of another leader.
const layerGrace = 24 * time.Hour

// ImageStore is what an off-site store had of one swarm's images when it was opened, plus the changes made through it.
// It is not safe for concurrent use, so its uploads and its pruning cannot overlap.
type ImageStore struct {
	o     *OffSite
	swarm string
	parts map[string]int64
	// lists are those of the retained backups, the newest first. expired names the others.
	lists   []imageList
	expired []string
	// unreadable is the error of a list that may name any layer.
	unreadable error
	// newest is the name that the list of the newest backup has, if it exists.
	newest string
}

type imageList struct {
	name   string
	images []Image
}

// Uploads remembers the layers that one writer has begun to upload and that no backup has yet, by their digests. With
// it, another attempt sends only what is missing.
type Uploads map[string]Layer

// OpenImages reads which images the backups of a swarm name, and which objects the store has.
func (o *OffSite) OpenImages(ctx context.Context, swarmID string) (*ImageStore, error) {
	s := &ImageStore{o: o, swarm: o.swarmDir(swarmID)}
	// A new list is written before its backup, and that before an old backup goes. Read in the opposite order, a layer
	// that both backups name is always seen in one of them.
	backups, err := o.backups(ctx, "backups/"+s.swarm+"/")
	if err != nil {
		return nil, err
	}
	sizes, err := o.backend.list(ctx, "images/"+s.swarm+"/")
	if err != nil {
		return nil, err
	}
	if len(backups) > 0 {
		s.newest = backups[0].imageList()
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(sizes))) {
		ms, err := strconv.ParseInt(path.Base(name), 10, 64)
		if err != nil {
			continue
		}
		hasBackup := slices.ContainsFunc(backups, func(b Backup) bool { return b.imageList() == name })
		if !hasBackup && len(backups) > 0 && ms < backups[0].Time.UnixMilli() {
			s.expired = append(s.expired, name)
			continue
		}
		switch images, err := o.readImageList(ctx, name, sizes); {
		case err == nil:
			s.lists = append(s.lists, imageList{name, images})
		case errors.Is(err, ErrDamaged), errors.Is(err, fs.ErrNotExist):
			s.unreadable = err
		default:
			return nil, err
		}
	}
	if s.parts, err = o.backend.list(ctx, layersOf(s.swarm)); err != nil {
		return nil, err
	}
	return s, nil
}

// NewestNames returns the IDs of the images that the newest backup names, and false if it has no readable list.
func (s *ImageStore) NewestNames() (ids []string, ok bool) {
	i := slices.IndexFunc(s.lists, func(l imageList) bool { return l.name == s.newest })
	if i < 0 {
		return nil, false
	}
	for _, image := range s.lists[i].images {
		ids = append(ids, image.ID)
	}
	return ids, true
}

func (s *ImageStore) isWhole(image Image) bool {
	return image.Root != "" && !slices.ContainsFunc(image.Layers, func(l Layer) bool { return !l.isIn(s.parts) })
}

func (s *ImageStore) hasAll(images []Image) bool {
	return !slices.ContainsFunc(images, func(image Image) bool { return !s.isWhole(image) })
}

// lastComplete returns the ID of the newest backup that has all of its images, or "".
func (s *ImageStore) lastComplete() string {
	for _, list := range s.lists {
		hasBackup := list.name <= s.newest
		if hasBackup && s.hasAll(list.images) {
			return path.Base(list.name)
		}
	}
	return ""
}

// Find returns the image with an ID as the backups have it, and whether all its objects exist. If no backup has more
// than its name, Root is empty.
func (s *ImageStore) Find(id string) (found Image, whole bool) {
	found.ID = id
	for _, list := range s.lists {
		for _, image := range list.images {
			if image.ID != id || image.Root == "" {
				continue
			}
			if s.isWhole(image) {
				return image, true
			}
			found = image
		}
	}
	return found, false
}

// Open returns a reader for the image with an ID in any backup. The error is ErrNoImage if none names it, and
// fs.ErrNotExist if one of its objects is missing. The reader verifies all that it reads, and its errors name the
// object that is missing (fs.ErrNotExist) or damaged (ErrDamaged).
func (s *ImageStore) Open(id string) (*ImageReader, error) {
	if image, _ := s.Find(id); image.Root != "" {
		for _, l := range image.Layers {
			if name := l.missingPart(s.parts); name != "" {
				return nil, noObjectError(name)
			}
		}
		return s.o.imageReader(image, s.parts), nil
	}
	if s.unreadable != nil {
		return nil, s.unreadable
	}
	for _, list := range s.lists {
		if slices.ContainsFunc(list.images, func(image Image) bool { return image.ID == id }) {
			return nil, ErrNotUploaded
		}
	}
	return nil, ErrNoImage
}

// Put uploads what the store lacks of an image, and enters it in the lists that name it. begun must not be nil.
func (s *ImageStore) Put(ctx context.Context, from *ImageReader, begun Uploads, now time.Time) error {
	image := from.Image
	image.Layers = slices.Clone(image.Layers)
	for i, l := range image.Layers {
		l.Object = s.objectOf(l.Digest, begun)
		if l.Object == "" {
			l.Object = newLayerObject(s.swarm, now)
		}
		image.Layers[i], begun[l.Digest] = l, l
		if l.isIn(s.parts) {
			continue
		}
		if err := s.o.putLayer(ctx, from, l, s.parts); err != nil {
			return err
		}
	}
	if err := s.Enter(ctx, image); err != nil {
		return err
	}
	for _, l := range image.Layers {
		delete(begun, l.Digest)
	}
	return nil
}

// objectOf returns the Layer.Object that a layer has already, or "". It never returns one that Prune could remove.
func (s *ImageStore) objectOf(digest string, begun Uploads) string {
	for _, l := range s.named() {
		if l.Digest == digest {
			return l.Object
		}
	}
	if object := begun[digest].Object; path.Dir(object)+"/" == layersOf(s.swarm) {
		return object
	}
	return ""
}

// named returns the layers in all lists.
func (s *ImageStore) named() (layers []Layer) {
	for _, list := range s.lists {
		for _, image := range list.images {
			layers = append(layers, image.Layers...)
		}
	}
	return layers
}

// Enter writes a whole image into each list that names it, and has less of it.
func (s *ImageStore) Enter(ctx context.Context, whole Image) error {
	for i, list := range s.lists {
		at := slices.IndexFunc(list.images, func(image Image) bool { return image.ID == whole.ID })
		if at < 0 || s.isWhole(list.images[at]) {
			continue
		}
		images := slices.Clone(list.images)
		whole.Names = images[at].Names
		images[at] = whole
		if err := s.o.putImageList(ctx, list.name, images); err != nil {
			return err
		}
		s.lists[i].images = images
	}
	return nil
}

// Prune removes the lists of backups that are gone, and the layers that are neither in another list nor begun. While a
// list cannot be read, it removes nothing.
func (s *ImageStore) Prune(ctx context.Context, begun Uploads, now time.Time) error {
	if s.unreadable != nil {
		return fmt.Errorf("all layers stay until its backup expires: %w", s.unreadable)
	}
	needed := map[string]bool{}
	for _, l := range slices.AppendSeq(s.named(), maps.Values(begun)) {
		needed[l.Object] = true
	}
	unneeded := slices.Clone(s.expired)
	for name := range s.parts {
		if object, began, ok := parsePart(name); ok && !needed[object] && now.Sub(began) > layerGrace {
			unneeded = append(unneeded, name)
		}
	}
	for _, name := range unneeded {
		if err := s.o.backend.remove(ctx, name); err != nil {
			return err
		}
		delete(s.parts, name)
	}
	return nil
}
