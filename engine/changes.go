package engine

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/errdefs"
	"github.com/moby/go-archive"

	files "github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// ContainerChanges implements Docker's container backend: `docker diff`. A stopped container in gVisor has lost its
// changes, except for the files that `docker cp` has written.
func (cf *containerFiles) ContainerChanges(ctx context.Context, name string) ([]archive.Change, error) {
	c, err := cf.table.find(name)
	if err != nil {
		return nil, err
	}
	if c.Direct {
		return nil, errdefs.Conflict(errors.New("the sandbox of a task has no files of its own"))
	}
	running := cf.table.current(c).Running
	image, done, err := cf.images.files(c.Image)
	if err != nil {
		return nil, err
	}
	defer done()
	if cf.table.nativePid(c) != 0 {
		return cf.nativeChanges(c, image)
	}
	if !running && cf.runtimes.of(c) != nil { // its next start is in the machine's kernel
		return cf.nativeChanges(c, image)
	}
	written := c.written()
	if running {
		written = filepath.Join(c.dir, "changes-"+newID()[:12]+".tar")
		defer os.Remove(written)
		if err := writeUpper(ctx, c, written); err != nil {
			return nil, fmt.Errorf("list the changed files: %w", err)
		}
	}
	layer, err := os.Open(written)
	if errors.Is(err, fs.ErrNotExist) {
		return []archive.Change{}, nil
	}
	if err != nil {
		return nil, err
	}
	defer layer.Close()
	return changes(layer, image)
}

// nativeChanges lists the changes of a container in the machine's kernel.
func (cf *containerFiles) nativeChanges(c *ctr, image fs.FS) ([]archive.Change, error) {
	dir := shim.Changes(c.dir)
	if dir == "" {
		return nil, errdefs.NotImplemented(errors.New(
			"changed files cannot be listed: the node's file system has no overlays"))
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return []archive.Change{}, nil
	}
	layer, w := io.Pipe()
	defer layer.Close()
	go func() {
		r := files.Request{Do: files.Read, Root: dir, Path: "/", Exclude: []string{"dev"}}
		w.CloseWithError(runArchive(cf.runtimes.ids, r, nil, &afterLine{to: w}))
	}()
	return changes(layer, image)
}

// writeUpper makes gVisor write the files that differ from the image to an archive.
func writeUpper(ctx context.Context, c *ctr, file string) error {
	_, err := c.shim().Runtime(ctx, []string{"tar", "rootfs-upper", "--file", file})
	return err
}

// changes compares the upper layer of an overlay with the image below it. A deleted file is a device 0:0 there.
func changes(layer io.Reader, image fs.FS) ([]archive.Change, error) {
	out := []archive.Change{}
	r := tar.NewReader(layer)
	for {
		h, err := r.Next()
		if err == io.EOF {
			slices.SortFunc(out, func(a, b archive.Change) int { return strings.Compare(a.Path, b.Path) })
			return withoutBareEtc(out), nil
		}
		if err != nil {
			return nil, fmt.Errorf("read the changed files: %w", err)
		}
		name := path.Join("/", h.Name)
		if name == "/" || isInitFile(h) {
			continue
		}
		change := archive.Change{Path: name, Kind: archive.ChangeAdd}
		if h.Typeflag == tar.TypeChar && h.Devmajor == 0 && h.Devminor == 0 {
			change.Kind = archive.ChangeDelete
		} else if _, err := fs.Lstat(image, name[1:]); err == nil {
			change.Kind = archive.ChangeModify
		}
		out = append(out, change)
	}
}
