package engine

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// imagesDir has the store of images.
const imagesDir = "images"

// imageStore gives containers the images of the store, in the form that the engine's runtime needs.
type imageStore struct {
	*imagestore.Store
	// sharesLayers: the store keeps layers unpacked, for overlays. Else each image is an EROFS file.
	sharesLayers bool
	ids          userns.IDs
	// sandboxes is Config.SandboxRepository.
	sandboxes string
}

// openImages opens the store of images, when the engine knows its runtime and its users.
func openImages(rt *runtimes, sandboxes string, log *slog.Logger) (s *imageStore, err error) {
	s = &imageStore{sharesLayers: rt.native != nil, ids: rt.ids, sandboxes: sandboxes}
	if dir := rt.dir.path(imagesDir); s.sharesLayers {
		s.Store, err = imagestore.OpenShared(dir, log, imagestore.Sharing{IDs: rt.ids, InUse: rt.dir.startedOn})
	} else {
		s.Store, err = imagestore.Open(dir, log)
	}
	return s, err
}

// ImageStore returns the images of an engine, for what Docker's API lacks: reading single layers.
func ImageStore(e *Engine) *imagestore.Store { return e.images.Store }

func (s *imageStore) steps() imagestore.Steps { return imagestore.Steps{Store: s.Store} }

// startedOn reports whether any container was last started with dir, a directory of the image store, at the top of its
// root file system. It compares only the name within the store, because the engine's own directory may be reached by
// several paths.
func (d engineDir) startedOn(dir string) bool {
	containers, err := os.ReadDir(d.path("c"))
	return err != nil || slices.ContainsFunc(containers, func(c fs.DirEntry) bool {
		s, err := shim.ReadSpec(d.path("c", c.Name()))
		return err == nil && s.Native != nil &&
			filepath.Base(filepath.Dir(s.Native.Tree)) == filepath.Base(filepath.Dir(dir))
	})
}

// isSandbox reports whether an image is this program's own, for the sandboxes of tasks. It needs no store.
func (s *imageStore) isSandbox(name string) bool {
	return s.sandboxes != "" && strings.HasPrefix(name, s.sandboxes+":")
}

// useFor marks the container's image as in use, until the returned function is called.
func (s *imageStore) useFor(c *ctr) (release func(), err error) {
	if c.Direct {
		return func() {}, nil
	}
	return s.Use(digest.Digest(c.Image), c.ID)
}

// root returns an image in the form that imagestore.OpenFiles and imagestore.Unpack read.
func (s *imageStore) root(id digest.Digest) (string, error) {
	if s.sharesLayers {
		root, _, err := s.LayerDirs(id)
		return root, err
	}
	return s.RootFS(id)
}

// files opens the files of an image for reading, with the owners that the image gives them (ownerOf).
func (s *imageStore) files(id string) (root fs.FS, done func(), err error) {
	from, err := s.root(digest.Digest(id))
	if err != nil {
		return nil, nil, err
	}
	return imagestore.OpenFiles(from)
}

// forKernel returns an image in the form that a shim mounts in the machine's kernel.
func (s *imageStore) forKernel(id string) (*shim.Native, error) {
	root, dirs, err := s.LayerDirs(digest.Digest(id))
	n := &shim.Native{Unpack: imagestore.UnpackCommand(root)}
	if len(dirs) > 0 {
		n.Tree, n.Lower = dirs[0], dirs[1:]
	}
	return n, err
}

// ownerOf returns the owner of a file in an image.
func ownerOf(info fs.FileInfo) (uid, gid int) {
	if s, ok := info.(interface{ UID() uint32 }); ok {
		uid = int(s.UID())
	}
	if s, ok := info.(interface{ GID() uint32 }); ok {
		gid = int(s.GID())
	}
	return uid, gid
}
