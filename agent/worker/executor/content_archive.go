package executor

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/client"
	"github.com/moby/sys/user"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A secret with state.ArchiveMode is unpacked in memory, beside the task's other secrets. A large archive is unpacked
// in a second volume of the sandbox, which is on disk. Its secret files stay in memory, and are mounted one by one.

// largeMount is the path of that second volume in the sandbox.
const largeMount = "/run/files"

// unpacker writes the secrets, configs and project archives of one task into its sandbox's volumes, through the engine.
type unpacker struct {
	api     *client.Client
	content *contentSource
	sandbox *container.InspectResponse
	// serviceUser is called only if an archive has private files.
	serviceUser func() (*user.ExecUser, error)
	// targets has the targets of all the task's mounts, and whether each is a directory.
	targets map[string]bool
}

// mountTargets returns unpacker.targets.
func mountTargets(files []*contentFile, mounts []mount.Mount) map[string]bool {
	targets := map[string]bool{}
	for _, f := range files {
		targets[f.path] = f.isArchive && isDirectoryArchive(f.data)
	}
	for _, m := range mounts {
		info, err := os.Stat(m.Source)
		isFile := m.Type == mount.TypeBind && err == nil && !info.IsDir()
		targets[path.Clean(m.Target)] = !isFile && !state.IsSeededFile(m)
	}
	return targets
}

func isDirectoryArchive(secret []byte) bool {
	if large, _ := projectfiles.ParseLarge(secret); large != nil {
		return large.Directory
	}
	first, err := tar.NewReader(bytes.NewReader(secret)).Next()
	return err == nil && first.Typeflag == tar.TypeDir
}

// writeSmall writes the entries of a small archive under a name.
func (u *unpacker) writeSmall(w *tar.Writer, f *contentFile, name string) error {
	return u.write(w, f, name, func(visit projectfiles.Visitor) error {
		return projectfiles.Walk(bytes.NewReader(f.data), int64(len(f.data)), visit)
	})
}

// unpackLarge unpacks a large archive under a name in the sandbox's volume on disk. Its secret files are left empty
// there. They are returned, so that the caller can mount them from memory.
func (u *unpacker) unpackLarge(
	ctx context.Context, f *contentFile, large *projectfiles.Large, name string,
) (secrets []*contentFile, _ error) {
	walk := func(visit projectfiles.Visitor) error {
		return u.content.walkImage(ctx, large, func(h *tar.Header, content io.Reader) error {
			target := path.Join(f.path, h.Name)
			data, isSecret := large.Secret[h.Name]
			err := visit(h, content)
			if isSecret && h.Typeflag == tar.TypeReg && !u.isCovered(f, target) {
				secrets = append(secrets, &contentFile{kind: f.kind, name: f.name, path: target, uid: h.Uid, gid: h.Gid,
					mode: h.Mode, data: data})
			}
			return err
		})
	}
	archive := streamArchive(func(w *tar.Writer) error { return u.write(w, f, name, walk) })
	err := u.api.CopyToContainer(ctx, u.sandbox.ID, largeMount, io.NopCloser(archive),
		container.CopyToContainerOptions{})
	archive.Close()
	if archive.err != nil && !errors.Is(archive.err, io.ErrClosedPipe) {
		return nil, archive.err
	}
	return secrets, wrap("hand its files to the engine", err)
}

// isCovered reports whether another mount hides a path in an archive.
func (u *unpacker) isCovered(f *contentFile, target string) bool {
	for ; target != f.path; target = path.Dir(target) {
		if _, mounted := u.targets[target]; mounted {
			return true
		}
	}
	return false
}

// write writes the entries of an archive under a name. An entry that is not world-readable is given to the service's
// user.
func (u *unpacker) write(w *tar.Writer, f *contentFile, name string, walk func(projectfiles.Visitor) error) error {
	types := map[string]byte{}
	now := time.Now()
	add := func(h *tar.Header, content io.Reader) error {
		types[h.Name] = h.Typeflag
		h.Name = path.Join(name, h.Name)
		h.Uid, h.Gid, h.ModTime = f.uid, f.gid, now
		h.PAXRecords = nil
		if h.Mode&0o004 == 0 {
			who, err := u.serviceUser()
			if err != nil {
				return err
			}
			h.Uid, h.Gid = who.Uid, who.Gid
		}
		return writeEntry(w, h, content)
	}
	if err := walk(add); err != nil {
		return err
	}
	// An engine cannot create the mount points of other mounts in a read-only directory.
	for _, target := range slices.Sorted(maps.Keys(u.targets)) {
		inside, isBelow := strings.CutPrefix(target, f.path+"/")
		if !isBelow || !fs.ValidPath(inside) {
			continue
		}
		for _, h := range missingEntries(types, inside, u.targets[target]) {
			if err := add(h, strings.NewReader("")); err != nil {
				return err
			}
		}
	}
	return nil
}

// missingEntries returns the empty file or directories that an archive needs for the path name to exist, parents first.
// types maps the archive's entries to their tar types. It returns nil if a link or a file is in the way.
func missingEntries(types map[string]byte, name string, isDir bool) (missing []*tar.Header) {
	for ; types[name] == 0; name = path.Dir(name) {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644}
		if isDir || len(missing) > 0 {
			h.Typeflag, h.Mode = tar.TypeDir, 0o755
		}
		missing = append(missing, h)
	}
	if types[name] != tar.TypeDir {
		return nil
	}
	slices.Reverse(missing)
	return missing
}

// unpackAllLarge unpacks the large archives among the files, and returns their mounts. The rest belongs in memory.
func (u *unpacker) unpackAllLarge(
	ctx context.Context, files []*contentFile,
) (mounts []mount.Mount, rest []*contentFile, _ error) {
	for n, f := range files {
		var large *projectfiles.Large
		var err error
		if f.isArchive {
			large, err = projectfiles.ParseLarge(f.data)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", f, err)
		}
		if large == nil {
			rest = append(rest, f)
			continue
		}
		m, err := u.bind(largeMount, n, f)
		if err != nil {
			return nil, nil, err
		}
		secrets, err := u.unpackLarge(ctx, f, large, strconv.Itoa(n))
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", f, err)
		}
		mounts = append(mounts, m)
		rest = append(rest, secrets...)
	}
	return mounts, rest, nil
}

// bind returns the read-only mount for a file, which is stored under the number n in one of the sandbox's volumes.
func (u *unpacker) bind(volume string, n int, f *contentFile) (mount.Mount, error) {
	for _, m := range u.sandbox.Mounts {
		if m.Destination == volume {
			source := path.Join(m.Source, strconv.Itoa(n))
			return mount.Mount{Type: mount.TypeBind, Source: source, Target: f.path, ReadOnly: true}, nil
		}
	}
	return mount.Mount{}, fmt.Errorf("the sandbox has no volume for %s", f)
}
