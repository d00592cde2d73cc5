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

// maxBackupGap is the longest time between two backups of a swarm that runs.
const maxBackupGap = 25 * time.Hour

// ImageStore is what an off-site store had of one swarm's images when it was opened, plus the changes made through it.
// It reads those of all generations, and changes only its own. It is not safe for concurrent use, so its uploads and
// its pruning cannot overlap.
type ImageStore struct {
	o *OffSite
	generationImages
	// others are those of the swarm's other generations, the latest first.
	others []generationImages
	parts  map[string]int64
}

// generationImages are the lists of one generation.
type generationImages struct {
	dir     string
	backups []Backup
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
	// A new list is written before its backup, and that before an old backup goes. Read in the opposite order, a layer
	// that both backups name is always seen in one of them.
	backups, err := o.BackupsOf(ctx, swarmID)
	if err != nil {
		return nil, err
	}

	s := &ImageStore{o: o}
	own := owner{o.swarmDir(swarmID), o.owner.Generation}.dir()
	if s.generationImages, err = o.readImageLists(ctx, own, backups); err != nil {
		return nil, err
	}

	for i, b := range backups {
		isSeen := i > 0 && backups[i-1].dir() == b.dir()
		if isSeen || b.dir() == own {
			continue
		}

		other, err := o.readImageLists(ctx, b.dir(), backups)
		if err != nil {
			return nil, err
		}
		s.others = append(s.others, other)
	}

	if s.parts, err = o.listParts(ctx, own, s.allImages()); err != nil {
		return nil, err
	}
	return s, nil
}

// readImageLists reads the lists of the generation with a directory. all may have other generations' backups, too.
func (o *OffSite) readImageLists(ctx context.Context, dir string, all []Backup) (generationImages, error) {
	backups := slices.DeleteFunc(slices.Clone(all), func(b Backup) bool { return b.dir() != dir })
	g := generationImages{dir: dir, backups: backups}
	if len(backups) > 0 {
		g.newest = backups[0].imageList()
	}

	sizes, err := o.backend.list(ctx, "images/"+dir+"/")
	if err != nil {
		return g, err
	}

	for _, name := range slices.Backward(slices.Sorted(maps.Keys(sizes))) {
		order, err := strconv.ParseInt(path.Base(name), 10, 64)
		if err != nil {
			continue
		}

		hasBackup := slices.ContainsFunc(backups, func(b Backup) bool { return b.imageList() == name })
		if !hasBackup && len(backups) > 0 && order < backups[0].order {
			g.expired = append(g.expired, name)
			continue
		}

		switch images, err := o.readImageList(ctx, name, sizes); {
		case err == nil:
			g.lists = append(g.lists, imageList{name, images})
		case errors.Is(err, ErrDamaged), errors.Is(err, fs.ErrNotExist):
			g.unreadable = err
		default:
			return g, err
		}
	}
	return g, nil
}

func (s *ImageStore) generations() []generationImages {
	return append([]generationImages{s.generationImages}, s.others...)
}

// allImages returns the entries of all lists, beginning with those of this generation.
func (s *ImageStore) allImages() (images []Image) {
	for _, g := range s.generations() {
		for _, list := range g.lists {
			images = append(images, list.images...)
		}
	}
	return images
}

// IsInherited reports whether an image has layers of another generation. They serve until Put has replaced them, which
// is due: a swarm of 0.6 that returns prunes its layers, whoever needs them.
func (s *ImageStore) IsInherited(image Image) bool {
	return slices.ContainsFunc(image.Layers, func(l Layer) bool { return !s.isOwn(l.Object) })
}

func (s *ImageStore) isOwn(object string) bool { return path.Dir(object)+"/" == layersOf(s.dir) }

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
	for _, image := range s.allImages() {
		if image.ID != id || image.Root == "" {
			continue
		}
		if s.isWhole(image) {
			return image, true
		}
		found = image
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
	for _, g := range s.generations() {
		if g.unreadable != nil {
			return nil, g.unreadable
		}
	}
	if slices.ContainsFunc(s.allImages(), func(image Image) bool { return image.ID == id }) {
		return nil, ErrNotUploaded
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
			l.Object = newLayerObject(s.dir, now)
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
		if l.Digest == digest && s.isOwn(l.Object) {
			return l.Object
		}
	}
	if object := begun[digest].Object; s.isOwn(object) {
		return object
	}
	return ""
}

// named returns the layers in this generation's lists.
func (s *ImageStore) named() (layers []Layer) {
	for _, list := range s.lists {
		for _, image := range list.images {
			layers = append(layers, image.Layers...)
		}
	}
	return layers
}

// Enter writes a whole image into each list that names it, and has less of it, or only an inherited one.
func (s *ImageStore) Enter(ctx context.Context, whole Image) error {
	for i, list := range s.lists {
		at := slices.IndexFunc(list.images, func(image Image) bool { return image.ID == whole.ID })
		if at < 0 {
			continue
		}

		endsInheritance := s.IsInherited(list.images[at]) && !s.IsInherited(whole)
		if s.isWhole(list.images[at]) && !endsInheritance {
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

	var witnesses []time.Time
	for _, b := range s.backups {
		witnesses = append(witnesses, b.Time)
	}
	graceBegins := horizon(witnesses, maxBackupGap, now, layerGrace)

	unneeded := slices.Clone(s.expired)
	for name := range s.parts {
		object, began, ok := parsePart(name)
		if ok && s.isOwn(object) && !needed[object] && began.Before(graceBegins) {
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
