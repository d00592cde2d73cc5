package engine

import (
	"archive/tar"
	"cmp"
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
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/build"
	"github.com/meshswarm/meshswarm/engine/build/layer"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
)

// The content of a step's mounts is below stagingPath, and is bound to the targets from there. Files and secrets are
// unpacked inside the container, where owners are real in every runtime, and secrets are gone with it.
const (
	stagingPath = "/dev/.build"
	bindsDir    = "binds" // on the disk, in the container's directory
	secretsDir  = "secrets"
)

// staged returns the path below stagingPath for the content of a step's mount number i.
func staged(i int, m build.Mount) string {
	dir := map[build.MountType]string{build.Bind: bindsDir, build.Secret: secretsDir}[m.Type]
	return path.Join(stagingPath, dir, fmt.Sprint(i))
}

// planMounts gives the container the mounts below stagingPath, and notes the binds and their stubs.
func (s *step) planMounts(ctx context.Context) error {
	image, done, err := s.r.images.steps().Files(ctx, s.Image)
	if err != nil {
		return err
	}
	defer done()
	user, _, err := findUser(image, s.User, nil)
	if err != nil {
		return err
	}
	s.owner = archive.Owner{UID: int(user.UID), GID: int(user.GID)}
	const readWrite, readOnly = true, false
	bind := func(from, to string, rw bool) {
		p := container.MountPoint{Type: mount.TypeBind, Source: from, Destination: to, RW: rw}
		s.c.Mounts = append(s.c.Mounts, p)
	}
	var caches owner // with a single ID, the files of all caches belong to one user
	for i, m := range s.Mounts {
		at := staged(i, m)
		switch m.Type {
		case build.Bind:
			if dir := filepath.Join(s.c.dir, bindsDir); os.Mkdir(dir, 0o711) == nil {
				bind(dir, path.Dir(at), readWrite)
			}
		case build.Cache:
			dir, err := s.cache(ctx, m)
			if err != nil {
				return fmt.Errorf("prepare the cache for %s: %w", m.Target, err)
			}
			bind(dir, at, readWrite)
			firstWithOwner := caches.UID == 0 && m.UID != 0
			if user.UID != 0 || firstWithOwner {
				caches = cmp.Or(owner{user.UID, user.GID}, owner{uint32(m.UID), uint32(m.GID)})
			}
		case build.Secret:
			s.c.HostConfig.Tmpfs[path.Dir(at)] = "exec,mode=711"
		case build.Tmpfs:
			s.c.HostConfig.Tmpfs[at] = fmt.Sprint("exec,mode=1777,size=", cmp.Or(m.Size, s.c.HostConfig.Memory))
		}
		if m.Env != "" {
			s.secretEnv = append(s.secretEnv, secretenv.Variable(m.Env, at+".env"))
			if len(s.secretEnv) == 1 {
				bind(s.r.runtimes.program, secretenv.Path, readOnly)
			}
		}
		if m.Target != "" {
			to, err := archive.FollowLinks(image, m.Target)
			if err != nil {
				return fmt.Errorf("mount %s: %w", m.Target, err)
			}
			s.binds = append(s.binds, archive.Bind{From: at, To: to, ReadOnly: m.ReadOnly || m.Type == build.Secret})
			s.addStubs(image, to)
		}
	}
	for _, name := range []string{"/etc/hosts", "/etc/hostname", "/etc/resolv.conf"} { // they may be links to nothing
		to, _ := archive.FollowLinks(image, name)
		s.addStubs(image, to)
	}
	s.hideMountPoints(image)
	s.c.Config.Labels = map[string]string{ownerLabel: caches.String()}
	slices.SortStableFunc(s.binds, func(a, b archive.Bind) int { return strings.Compare(a.To, b.To) }) // outer first
	return nil
}

// addStubs records a mount point and the directories above it as stubs, which are left out of the step's layer unless
// the command changes them.
func (s *step) addStubs(image fs.FS, target string) {
	for name := target; len(name) > 1; name = path.Dir(name) {
		stub := stubOf(image, name)
		stub.Covered = name == target
		s.stubs = append(s.stubs, stub)
	}
}

// stubOf describes a directory of the image, or the one that a runtime makes if there is none.
func stubOf(image fs.FS, name string) archive.Stub {
	h, err := layer.Header(image, name)
	if err != nil {
		return archive.Stub{Path: name, Mode: 0o755, Absent: errors.Is(err, fs.ErrNotExist)}
	}
	return archive.Stub{Path: name, Mode: h.Mode, Owner: archive.Owner{UID: h.Uid, GID: h.Gid}}
}

// hideMountPoints notes the directories that the store has added for tasks, and that Docker's steps do not have. With
// them, `mkdir -p -m 1777 /tmp` would do nothing, and `chown -R app /run` would add one to the image.
func (s *step) hideMountPoints(image fs.FS) {
	for _, point := range []string{"/tmp", "/run/secrets"} {
		name, _ := archive.FollowLinks(image, point)
		for ; len(name) > 1; name = path.Dir(name) {
			stub := stubOf(image, name)
			if stub.Absent && name != s.Dir {
				stub.Mode = archive.NoMode
				s.hidden = append(s.hidden, name)
			}
			s.stubs = append(s.stubs, stub)
		}
	}
}

// mount fills the mounts of the running container, and binds them to their targets.
func (s *step) mount(ctx context.Context) error {
	if len(s.Mounts)+len(s.hidden) == 0 {
		return nil
	}
	return pipe(func(out io.Writer) (err error) {
		w := tar.NewWriter(out)
		for i, m := range s.Mounts {
			name := strings.TrimPrefix(staged(i, m), "/dev/")
			if m.Type == build.Bind {
				err = layer.WriteTree(ctx, w, m.Files, m.Source, name)
			} else if m.Type == build.Secret {
				err = writeSecret(w, m.Data, name, int64(m.Mode), archive.Owner{UID: m.UID, GID: m.GID})
			}
			if m.Env != "" && err == nil {
				err = writeSecret(w, m.Data, name+".env", 0o400, s.owner)
			}
			if err != nil {
				return fmt.Errorf("mount %s: %w", m.Target, err)
			}
		}
		return w.Close()
	}, func(in io.Reader) error {
		r := archive.Request{Do: archive.Write, Path: "/dev", Remove: s.hidden, Binds: s.binds}
		return s.r.files.runProgram(ctx, s.c, r, in, nil)
	})
}

// pipe connects write to read, and waits for both. write runs in the caller's goroutine, where a panic ends only the
// request.
func pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	defer w.Close()
	done := make(chan error, 1)
	go func() {
		done <- read(r)
		_ = r.Close()
	}()
	first := write(w)
	_ = w.Close()
	if err := <-done; first == nil || errors.Is(first, io.ErrClosedPipe) {
		return err
	}
	return first
}

func writeSecret(w *tar.Writer, data []byte, name string, mode int64, o archive.Owner) error {
	h := &tar.Header{Name: name, Size: int64(len(data)), Mode: mode, Uid: o.UID, Gid: o.GID, ModTime: time.Now()}
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}
