package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/durable"
)

// What the directory of a layer has besides treeFiles, which is a lower directory of overlays.
const (
	headersFile = "headers.gz" // the archive without the contents of its files
	piecesFile  = "pieces.gz"  // where in the archive each file's content belongs
	dataDir     = "data"       // contents before they have a name, and those that the layer itself has replaced
	sizeFile    = "size"       // of the directory on the disk
	outsideFile = "outside"    // some owners are outside of the account's range, and its last ID stands in for them
	flatFile    = "flat"       // the file system has no whiteouts, so the layer is not fit for overlays
	listFile    = "list"       // EROFS with the files as the image describes them, without their contents
	lowerFile   = "lower"      // only in an image's top layer: the names of the other layers, the highest first
)

// topPrefix begins the names of top layers, which have an image's mount points.
const topPrefix = "top-"

// Sharing are the settings of a store whose images share their unpacked layers.
type Sharing struct {
	// IDs are whom the files belong to.
	IDs userns.IDs
	// InUse reports whether a container still has a directory from before its image was converted.
	// It must not call the store.
	InUse func(dir string) bool
}

// OpenShared is Open for a runtime in the machine's kernel: the store keeps layers unpacked, and not as they came.
// Images in another form are converted in the background, or when they are needed.
func OpenShared(dir string, log *slog.Logger, sharing Sharing) (*Store, error) {
	if err := os.MkdirAll(filepath.Join(dir, layersDir), 0o700); err != nil {
		return nil, fmt.Errorf("open the image store: %w", err)
	}
	s, err := openStore(dir, log, &sharing)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	s.stop = func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		for _, i := range s.List() {
			if _, err := s.convert(ctx, i.ID); err != nil && ctx.Err() == nil {
				log.Warn("convert an image", "image", i.ID, "err", err)
			}
		}
	}()
	return s, nil
}

// own returns the directory of a layer whose files belong to this store's IDs. stem is the layer's path without the
// suffix that names the IDs.
func (s *Store) own(stem string) string { return stem + "." + s.sharing.IDs.Key() }

// hasLayer reports whether an image's layer needs no download. The caller holds the image's files.
func (s *Store) hasLayer(e *entry, m ocispec.Manifest, i int) bool {
	if exists(s.blob(m.Layers[i].Digest)) {
		return true
	}
	return s.sharing != nil && exists(s.own(e.stems[i]))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// unpacked returns the directories of an image's layers, the lowest first and the top layer last, or nil if it is not
// unpacked. It prefers the directories whose files belong to this store's IDs.
func (s *Store) unpacked(e *entry) (dirs []string) {
	tops := s.contents(layersDir)[e.top]
	if len(tops) == 0 {
		return nil
	}
	owners := strings.TrimPrefix(tops[0], e.top)
	if s.sharing != nil && slices.Contains(tops, s.own(e.top)) {
		owners = s.own("")
	}
	for _, stem := range e.stems {
		dirs = append(dirs, stem+owners)
	}
	return append(dirs, e.top+owners)
}

// openLayer returns the archive of an image's layer, as it came or made of its directory.
func (s *Store) openLayer(e *entry, m ocispec.Manifest, i int) (io.ReadCloser, error) {
	f, err := os.Open(s.blob(m.Layers[i].Digest))
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	dirs := s.unpacked(e)
	if dirs == nil {
		return nil, err
	}
	return asOwnersReader(joinName, dirs[i]), nil
}

// LayerDirs unpacks an image of a store from OpenShared, if necessary. dirs are the lower directories of an overlay,
// the highest first, or nil if the file system cannot have such overlays. root is the argument for OpenFiles, Unpack
// and UnpackCommand.
func (s *Store) LayerDirs(id digest.Digest) (root string, dirs []string, err error) {
	if root, err = s.convert(context.Background(), id); err != nil {
		return "", nil, err
	}
	layers, err := layersOf(root)
	for _, l := range layers {
		if exists(filepath.Join(l, flatFile)) {
			return root, nil, nil
		}
		dirs = append(dirs, filepath.Join(l, treeFiles))
	}
	return root, dirs, err
}

// layersOf returns the directories of an image's layers, beginning with its top layer.
func layersOf(top string) ([]string, error) {
	lower, err := os.ReadFile(filepath.Join(top, lowerFile))
	layers := []string{top}
	for name := range strings.FieldsSeq(string(lower)) {
		layers = append(layers, filepath.Join(filepath.Dir(top), name))
	}
	return layers, err
}

// convert returns the top layer of an image, after unpacking the image if it has another form.
func (s *Store) convert(ctx context.Context, id digest.Digest) (top string, err error) {
	s.mu.Lock()
	e := s.images[id]
	s.mu.Unlock()
	if e == nil {
		return "", noSuchImage(id.String())
	}
	top = s.own(e.top)
	if exists(top) {
		return top, nil
	}
	o := s.begin()
	defer o.end()
	o.holdImage(e)
	m, err := s.manifest(e.Manifest)
	if err == nil {
		err = s.makeLayers(ctx, e, m, layerReady{})
	}
	if err != nil {
		return "", fmt.Errorf("unpack the image %s: %w", short(id), err)
	}
	return top, nil
}

// makeLayers unpacks the layers of an image that the store lacks. The caller holds the files.
//
// The top layer comes last, when everything is on the disk. Layers below no top layer are removed when the store is
// opened, so a crash leaves the image as it was.
func (s *Store) makeLayers(ctx context.Context, e *entry, m ocispec.Manifest, r layerReady) error {
	top := s.own(e.top)
	_, err := s.once(ctx, top, func(*job) {}, func(*job) error {
		b := s.newStack(e)
		for i := len(b.layers); i < len(e.stems); i++ {
			stem := e.stems[i]
			existed, err := s.once(ctx, s.own(stem), func(*job) {}, func(*job) error {
				return s.produceDir(s.own(stem), func(dir string) error {
					return b.write(dir, func(l *splitter) error {
						return s.readLayer(ctx, e, m, i, r, func(r io.Reader) error { return l.apply(ctx, b.tree, r) })
					})
				})
			})
			if err == nil && existed {
				err = b.replay(ctx, s.own(stem))
			}
			if err != nil {
				return err
			}
			b.layers = append(b.layers, s.own(stem))
		}
		if r.step {
			s.building.Store(b.clone())
		}
		err := s.produceDir(top, func(dir string) error {
			if err := b.finish(dir); err != nil {
				return err
			}
			// gVisor's containers have this file open, and RootFS makes it again for the next one.
			if err := os.Remove(e.root); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return syncDisk(dir)
		})
		if err != nil {
			return err
		}
		return durable.SyncDir(filepath.Dir(top))
	})
	return err
}

// produceDir fills a new directory, and puts it at its path when it is complete.
func (s directory) produceDir(path string, fill func(dir string) error) error {
	dir, err := os.MkdirTemp(filepath.Join(s.dir, tempDir), "")
	if err != nil {
		return err
	}
	defer userns.RemoveAll(dir) // gone after the rename
	if err := fill(dir); err != nil {
		return err
	}
	return os.Rename(dir, path)
}
