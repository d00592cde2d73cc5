package engine

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/engine/images"
	"github.com/meshswarm/meshswarm/agent/engine/shim"
)

// imagesDir has the store of images.
const imagesDir = "images"

// sharesLayers reports whether the store keeps layers unpacked, for overlays. Else each image is an EROFS file.
func (e *Engine) sharesLayers() bool { return e.native != nil && e.format != nil }

// openImages opens the store of images, when the engine knows its runtime and its users.
func (e *Engine) openImages() (err error) {
	if e.sharesLayers() {
		e.images, err = images.OpenShared(e.path(imagesDir), e.log, images.Sharing{IDs: e.ids, InUse: e.startedOn})
	} else {
		e.images, err = images.Open(e.path(imagesDir), e.log)
	}
	return err
}

// startedOn reports whether a container's last start was on a folder of the store. The folder's name in the store
// counts, because the engine's own folder may have several paths.
func (e *Engine) startedOn(folder string) bool {
	containers, err := os.ReadDir(e.path("c"))
	return err != nil || slices.ContainsFunc(containers, func(c fs.DirEntry) bool {
		s, err := shim.ReadSpec(e.path("c", c.Name()))
		return err == nil && s.Native != nil &&
			filepath.Base(filepath.Dir(s.Native.Tree)) == filepath.Base(filepath.Dir(folder))
	})
}

// imageRoot returns an image in the form that images.OpenFiles and images.Unpack read.
func (e *Engine) imageRoot(id digest.Digest) (string, error) {
	if e.sharesLayers() {
		root, _, err := e.images.Folders(id)
		return root, err
	}
	return e.images.RootFS(id)
}

// imageFiles opens the files of an image for reading, with the owners that the image gives them (ownerOf).
func (e *Engine) imageFiles(id string) (root fs.FS, done func(), err error) {
	from, err := e.imageRoot(digest.Digest(id))
	if err != nil {
		return nil, nil, err
	}
	return images.OpenFiles(from)
}

// imageFolders returns an image in the form that a shim mounts in the machine's kernel.
func (e *Engine) imageFolders(id string) (*shim.Native, error) {
	if e.sharesLayers() {
		root, folders, err := e.images.Folders(digest.Digest(id))
		n := &shim.Native{Unpack: images.UnpackCommand(root)}
		if len(folders) > 0 {
			n.Tree, n.Lower = folders[0], folders[1:]
		}
		return n, err
	}
	root, err := e.images.RootFS(digest.Digest(id))
	if err != nil {
		return nil, err
	}
	tree, err := e.images.Tree(digest.Digest(id), e.ids)
	return &shim.Native{Tree: tree, Unpack: images.UnpackCommand(root)}, err
}

// copyOut copies a folder of an image to the host, for a new volume. A missing one is no error. With a single user, all
// files belong to the node's account. For gVisor their owners are recorded then, unless a label names one for all.
func (e *Engine) copyOut(c *ctr, image images.Image, from, to string) error {
	root, err := e.imageRoot(image.ID)
	if err != nil {
		return err
	}
	files, done, err := images.OpenFiles(root)
	if err != nil {
		return err
	}
	defer done()
	dir := strings.TrimPrefix(from, "/")
	if _, err := fs.Stat(files, dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	_, labelled, _ := labelledOwner(c.Config.Labels)
	if err := images.Unpack(root, dir, to, e.ids); err != nil || !e.ids.Single() || e.runtimeOf(c) != nil || labelled {
		return err
	}
	volume, err := os.OpenFile(to, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer volume.Close()
	return fs.WalkDir(files, dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() && !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		uid, gid := ownerOf(info)
		return e.recordOwner(volume, "/"+strings.TrimPrefix(name, dir), uid, gid)
	})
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
