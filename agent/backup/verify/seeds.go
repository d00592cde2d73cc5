package verify

import (
	"archive/tar"
	"bytes"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A database gets a project's files as they were deployed if the snapshot lacks their volume: it mounts the volume's
// seed as an archive. A seed stands for the whole volume, so a mount with a subpath needs only a part of it.

// mountSeed turns the seed of a mount into an archive.
func (d *Database) mountSeed(seed *swarm.SecretReference, m mount.Mount) {
	seed.File.Mode = state.ArchiveMode
	if subpath := path.Clean(m.VolumeOptions.Subpath); subpath != "." {
		d.subpaths[seed.File.Name] = subpath
	}
}

// cutSeeds gives each mount with a subpath its own archive. If that is not possible, the mount is omitted.
func (d *Database) cutSeeds() {
	c := d.spec()
	c.Secrets = slices.DeleteFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		if !state.IsArchive(r) || d.subpaths[r.File.Name] == "" {
			return false
		}
		subpath := d.subpaths[r.File.Name]
		part, ok := cutArchive(d.Contents[r.SecretID].Data, subpath)
		if !ok {
			d.Omitted = append(d.Omitted, r.File.Name)
			return true
		}
		r.SecretID += "/" + subpath
		d.Contents[r.SecretID] = Content{Data: part}
		return false
	})
}

// cutArchive returns an archive of the file or directory at subpath in a small archive.
func cutArchive(archive []byte, subpath string) (_ []byte, ok bool) {
	var part bytes.Buffer
	w := tar.NewWriter(&part)
	r := bytes.NewReader(archive)
	err := projectfiles.Walk(r, r.Size(), func(h *tar.Header, content io.Reader) error {
		switch below, isBelow := strings.CutPrefix(h.Name, subpath+"/"); {
		case isBelow:
			h.Name = below
		case h.Name == subpath && h.Typeflag != tar.TypeSymlink:
			h.Name, ok = ".", true
		default:
			return nil
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		_, err := io.Copy(w, content)
		return err
	})
	if err != nil || w.Close() != nil {
		return nil, false
	}
	return part.Bytes(), ok
}
