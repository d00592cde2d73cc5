package imagecopy

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// keepSaved is how long the archive of an image is kept for the next node that needs its layers.
const keepSaved = time.Minute

// LayerStore has the images of an engine that can read single layers: the built-in one.
type LayerStore interface {
	// Layers returns the configuration of an image, and the size of each layer's uncompressed archive.
	Layers(ctx context.Context, id string) (config []byte, sizes []int64, err error)
	// WriteLayer writes the uncompressed archive of one of an image's layers.
	WriteLayer(ctx context.Context, w io.Writer, id, diffID string) error
}

// opened is an image of this node's engine whose layers can be read.
type opened struct {
	*outline
	// write writes a layer of the outline from an offset on.
	write func(ctx context.Context, w io.Writer, l layer, offset int64) error
	close func()
}

// open opens an image of this node's engine. omitted is how many of the lowest layers the caller will not read.
func (x *Exchange) open(ctx context.Context, found Image, omitted int) (*opened, error) {
	store := x.cfg.Layers
	if store == nil {
		return x.openSaved(ctx, found, omitted)
	}
	config, sizes, err := store.Layers(ctx, found.ID)
	if err != nil {
		return nil, err
	}
	var d document
	if json.Unmarshal(config, &d) != nil || d.RootFS == nil || len(d.RootFS.DiffIDs) != len(sizes) {
		return nil, errors.New("the image's configuration does not list its layers")
	}
	c := contents{Documents: [][]byte{config}, Sizes: map[string]int64{}}
	for i, diffID := range d.RootFS.DiffIDs {
		c.Sizes[diffID.String()] = sizes[i]
	}
	o, err := outlineOf(found.ID, c)
	if err != nil {
		return nil, err
	}
	write := func(ctx context.Context, w io.Writer, l layer, offset int64) error {
		return store.WriteLayer(ctx, &skipper{w: w, left: offset}, found.ID, l.diffID)
	}
	return &opened{outline: o, write: write, close: func() {}}, nil
}

// skipper drops the first bytes that are written to it.
type skipper struct {
	w    io.Writer
	left int64
}

func (s *skipper) Write(b []byte) (int, error) {
	skipped := int(min(s.left, int64(len(b))))
	s.left -= int64(skipped)
	n, err := s.w.Write(b[skipped:])
	return skipped + n, err
}

// savedImage holds the files of an image's `docker save` archive, or the layers of a push, concatenated in one unlinked
// temporary file. Docker's API has no other way to read a layer, or even the configuration.
type savedImage struct {
	*outline
	file    *os.File
	size    int64
	offsets map[string]int64 // by digest
	// omitted is how many of the lowest layers may be missing.
	omitted int

	// savedImages.mu guards these.
	users  int
	expiry *time.Timer
}

// savedImages are the archives that are in use, and those that were a moment ago.
type savedImages struct {
	making claims

	mu   sync.Mutex
	list []*savedImage
}

// openSaved saves an image once for all nodes that need it at about the same time.
func (x *Exchange) openSaved(ctx context.Context, found Image, omitted int) (*opened, error) {
	turn, err := x.saved.making.take(ctx, found.ID, func(string) {})
	if err != nil {
		return nil, err
	}
	defer turn.release()
	s := x.saved.use(found.ID, omitted)
	if s == nil {
		if s, err = x.pushOrSave(ctx, found, omitted); err != nil {
			return nil, err
		}
		x.saved.add(s)
	}
	write := func(_ context.Context, w io.Writer, l layer, offset int64) error {
		_, err := io.Copy(w, io.NewSectionReader(s.file, s.offsets[l.digest]+offset, l.size-offset))
		return err
	}
	return &opened{outline: s.outline, write: write, close: func() { x.saved.release(s) }}, nil
}

// pushOrSave reads only the upper layers of an image if that is possible, and otherwise all of them.
func (x *Exchange) pushOrSave(ctx context.Context, found Image, omitted int) (*savedImage, error) {
	image, canPush := x.pushable(ctx, found)
	if canPush && omitted > 0 {
		if s := x.pusher.upperLayers(ctx, image, min(omitted, len(image.layers))); s != nil {
			return s, nil
		}
	}
	s, err := x.saveToFile(ctx, found)
	if canPush && omitted == 0 {
		x.pusher.warmUp(image)
	}
	return s, err
}

func (all *savedImages) use(id string, omitted int) *savedImage {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.list {
		if s.id == id && s.omitted <= omitted {
			s.users++
			return s
		}
	}
	return nil
}

func (all *savedImages) add(s *savedImage) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s.users = 1
	s.expiry = time.AfterFunc(keepSaved, all.dropUnused)
	all.list = append(all.list, s)
}

func (all *savedImages) release(s *savedImage) {
	all.mu.Lock()
	defer all.mu.Unlock()
	s.users--
	s.expiry.Reset(keepSaved)
}

// dropUnused closes the archives that nobody is reading, which frees their disk space.
func (all *savedImages) dropUnused() {
	var used, unused []*savedImage
	all.mu.Lock()
	for _, s := range all.list {
		if s.users > 0 {
			used = append(used, s)
		} else {
			s.expiry.Stop()
			unused = append(unused, s)
		}
	}
	all.list = used
	all.mu.Unlock()
	for _, s := range unused {
		s.file.Close()
	}
}

// newSavedImage creates an empty savedImage, if the disk has room for an image of this size.
func newSavedImage(staging *staging, size int64) (*savedImage, error) {
	if err := staging.makeRoom(size); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(staging.dir, "")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(f.Name()) // else staging.prune does
	return &savedImage{file: f, offsets: map[string]int64{}}, nil
}

// store appends the content of r, and records its offset under its digest.
func (s *savedImage) store(r io.Reader) (digest string, size int64, err error) {
	sum := sha256.New()
	size, err = io.Copy(io.MultiWriter(io.NewOffsetWriter(s.file, s.size), sum), r)
	if err != nil {
		return "", 0, err
	}
	digest = fmt.Sprintf("sha256:%x", sum.Sum(nil))
	s.offsets[digest] = s.size
	s.size += size
	return digest, size, nil
}

func (x *Exchange) saveToFile(ctx context.Context, found Image) (_ *savedImage, err error) {
	size := x.archiveSize(ctx, found)
	if x.staging.makeRoom(size) != nil { // only then drop the unused archives: a deploy may have several images
		x.saved.dropUnused()
	}
	s, err := newSavedImage(&x.staging, size)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.file.Close()
		}
	}()
	archive, err := x.cfg.Engine.ImageSave(ctx, []string{found.ID})
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	c, err := s.read(tar.NewReader(archive))
	if err != nil {
		return nil, fmt.Errorf("save the image: %w", err)
	}
	s.outline, err = outlineOf(found.ID, c)
	if errors.Is(err, errIncomplete) {
		x.incomplete.add(found.ID)
	}
	return s, err
}

// read stores the files of an archive. It identifies them by their hashes, because each engine names them differently.
func (s *savedImage) read(in *tar.Reader) (contents, error) {
	c := contents{Sizes: map[string]int64{}}
	var documentsSize int64
	for range maxEntries {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return c, nil
		}
		if err != nil {
			return c, err
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		content := bufio.NewReaderSize(in, copyBuffer)
		first, _ := content.Peek(1)
		isDocument := string(first) == "{" && documentsSize+h.Size <= maxDocument
		digest, size, err := s.store(content)
		if err != nil {
			return c, err
		}
		c.Sizes[digest] = size
		if isDocument {
			data := make([]byte, h.Size)
			if _, err := s.file.ReadAt(data, s.offsets[digest]); err != nil {
				return c, err
			}
			c.Documents = append(c.Documents, data)
			documentsSize += size
		}
	}
	return c, fmt.Errorf("its archive has more than %d files", maxEntries)
}
