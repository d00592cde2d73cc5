package service

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/client"
	"github.com/moby/go-archive"
	"github.com/moby/go-archive/compression"

	"github.com/meshswarm/meshswarm/state"
)

// idleMounts are the mounts of a files task. Whatever is copied to another place ends with that task.
type idleMounts struct {
	// all has the mounts by their targets.
	all map[string]container.MountPoint
	// lasting is state.LabelLasting.
	lasting map[string]string
}

// lostError refuses a copy to a path that would not keep it.
type lostError struct{ error }

func readMounts(ctx context.Context, engine *client.Client) (*idleMounts, error) {
	found, err := engine.ContainerInspect(ctx, taskContainer)
	if err != nil {
		return nil, err
	}
	m := &idleMounts{all: map[string]container.MountPoint{}}
	if err := json.Unmarshal([]byte(found.Config.Labels[state.LabelLasting]), &m.lasting); err != nil {
		return nil, fmt.Errorf("read the task's mounts: %w", err)
	}
	for target := range found.HostConfig.Tmpfs {
		m.all[path.Clean(target)] = container.MountPoint{Type: mount.TypeTmpfs, RW: true}
	}
	for _, point := range found.Mounts {
		m.all[path.Clean(point.Destination)] = point
	}
	return m, nil
}

// targetOf returns the target of the innermost mount that has a path, or "/".
func (m *idleMounts) targetOf(at string) string {
	for ; at != "/"; at = path.Dir(at) {
		if _, isMount := m.all[at]; isMount {
			break
		}
	}
	return at
}

// check returns a lostError unless a path, which is absolute and has no links, is in a mount that lasts.
func (m *idleMounts) check(service, at string) error {
	target := m.targetOf(at)
	if _, lasts := m.lasting[target]; lasts {
		return nil
	}
	if point, isMount := m.all[target]; isMount && !point.RW {
		return lostError{fmt.Errorf("%s has %s read-only: change it at its source, and deploy again", service, target)}
	}
	volumes := "it has no writable volume"
	if len(m.lasting) > 0 {
		volumes = "it keeps only " + strings.Join(slices.Sorted(maps.Keys(m.lasting)), ", ")
	}
	return lostError{fmt.Errorf("no task of %s is running, and a copy to %s would be lost: %s", service, at, volumes)}
}

// below returns the targets of the mounts inside a directory, sorted.
func (m *idleMounts) below(dir string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.all)), func(target string) bool {
		return !strings.HasPrefix(target, strings.TrimSuffix(dir, "/")+"/")
	})
}

// resolve returns a path in the task without symbolic links. The path need not exist.
func (c *copier) resolve(ctx context.Context, at string) (string, error) {
	resolved := "/"
	for name := range strings.SplitSeq(at, "/") {
		resolved = path.Join(resolved, name)
		if _, isMount := c.mounts.all[resolved]; isMount || name == "" || name == "." {
			continue
		}
		found, err := c.stat(ctx, resolved, followLink)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
		resolved = path.Clean(found.Path)
	}
	return resolved, nil
}

// lastingTarget returns the target to which source has to be copied, or an error if any of it would be lost.
func (c *copier) lastingTarget(ctx context.Context, source, target archive.CopyInfo) (archive.CopyInfo, error) {
	at, err := c.resolve(ctx, target.Path)
	if err != nil {
		return target, err
	}
	if target.IsDir {
		at = path.Join(at, cmp.Or(source.RebaseName, filepath.Base(source.Path)))
	}
	if err := c.mounts.check(c.task, at); err != nil {
		return target, err
	}
	for _, inner := range c.mounts.below(at) {
		if _, err := os.Lstat(filepath.Join(source.Path, strings.TrimPrefix(inner, at))); err != nil {
			continue
		}
		if err := c.mounts.check(c.task, inner); err != nil {
			return target, err
		}
	}
	if file := c.mounts.lasting[at]; file != "" {
		return archive.CopyInfo{Path: file, Exists: true}, nil
	}
	if point := c.mounts.all[at]; point.Type == mount.TypeBind && !source.IsDir {
		return target, fmt.Errorf("%s of %s is a mount of %s on its node: change it there", at, c.task, point.Source)
	}
	return target, nil
}

// checkArchive passes on an archive that is unpacked in dir. It fails at the first entry that would be lost.
func (c *copier) checkArchive(ctx context.Context, dir string, content io.Reader) (io.ReadCloser, error) {
	dir, err := c.resolve(ctx, dir)
	if err != nil {
		return nil, err
	}
	if err := c.mounts.check(c.task, dir); err != nil {
		return nil, err
	}
	checked, w := io.Pipe()
	// A request waits for its body even if it is cancelled, and the files task has to end then.
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() { w.CloseWithError(c.copyEntries(dir, content, w)) }()
	return checked, nil
}

func (c *copier) copyEntries(dir string, content io.Reader, to io.Writer) error {
	if len(c.mounts.below(dir)) == 0 {
		_, err := io.Copy(to, content)
		return err
	}
	plain, err := compression.DecompressStream(content)
	if err != nil {
		return fmt.Errorf("read the archive: %w", err)
	}
	defer plain.Close()
	r, w := tar.NewReader(plain), tar.NewWriter(to)
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return w.Close()
		} else if err != nil {
			return fmt.Errorf("read the archive: %w", err)
		}
		if err := c.mounts.check(c.task, path.Join(dir, h.Name)); err != nil {
			return err
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(w, r); err != nil {
			return err
		}
	}
}

// noteImageFiles says so if a path that is copied from a files task has only what the image has there.
func (c *copier) noteImageFiles(ctx context.Context, at string) error {
	at, err := c.resolve(ctx, at)
	if err != nil {
		return err
	}
	target := c.mounts.targetOf(at)
	_, lasts := c.mounts.lasting[target]
	point, isMount := c.mounts.all[target]
	if isReadOnly := isMount && !point.RW; !lasts && !isReadOnly {
		fmt.Fprintf(c.p.Err, "note: no task of %s is running, and %s is in no volume, so it is as in the image\n",
			c.task, at)
	}
	return nil
}
