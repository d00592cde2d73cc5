package engine

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/erofs/go-erofs"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/agent/engine/images"
	"github.com/meshswarm/meshswarm/agent/engine/shim"
)

// imagesDir has the store of images.
const imagesDir = "images"

// openImages opens the store of images, when the engine knows its runtime and its users.
func (e *Engine) openImages() (err error) {
	e.images, err = images.Open(e.path(imagesDir), e.log)
	return err
}

// imageFiles opens the files of an image for reading, with the owners that the image gives them (ownerOf).
func (e *Engine) imageFiles(id string) (root fs.FS, done func(), err error) {
	file, err := e.images.RootFS(digest.Digest(id))
	if err != nil {
		return nil, nil, err
	}
	return openRootFS(file)
}

// imageFolders returns an image in the form that a shim mounts in the machine's kernel.
func (e *Engine) imageFolders(id string) (*shim.Native, error) {
	rootfs, err := e.images.RootFS(digest.Digest(id))
	if err != nil {
		return nil, err
	}
	tree, err := e.images.Tree(digest.Digest(id), e.ids)
	if err != nil {
		return nil, err
	}
	return &shim.Native{Tree: tree, Unpack: images.UnpackCommand(rootfs)}, nil
}

// openRootFS opens the root file system of an image, an EROFS file.
func openRootFS(file string) (root fs.FS, done func(), err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, nil, err
	}
	if root, err = erofs.Open(f); err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return root, func() { _ = f.Close() }, nil
}

// copyOut copies a folder of an image to the host, for a new volume. A missing one is no error. Without privileges, all
// files belong to the node's account.
func (e *Engine) copyOut(image images.Image, from, to string) error {
	rootfs, err := e.images.RootFS(image.ID)
	if err != nil {
		return err
	}
	root, done, err := openRootFS(rootfs)
	if err != nil {
		return err
	}
	defer done()
	dir := strings.TrimPrefix(from, "/")
	if _, err := fs.Stat(root, dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return images.Unpack(rootfs, dir, to, e.ids)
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
