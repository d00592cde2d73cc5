package executor

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/moby/sys/user"

	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// How the node reads the files of a project, which package projectfiles describes.

// ProjectFiles writes the files of a project's secret as a tar archive. Unless wanted is nil, it writes only the
// entries whose names that accepts. The error wraps fs.ErrNotExist if no node has the image with the files.
func (e *Executor) ProjectFiles(ctx context.Context, secret []byte, wanted func(string) bool, w io.Writer) error {
	large, err := projectfiles.ParseLarge(secret)
	if err != nil {
		return err
	}
	if large != nil {
		if _, err := e.images.fetchFilesImage(ctx, large.Image); errors.Is(err, imagecopy.ErrNowhere) {
			return fmt.Errorf("the image with the files: %w", fs.ErrNotExist)
		} else if err != nil {
			return err
		}
	}
	archive := tar.NewWriter(w)
	err = e.content.walkFiles(ctx, secret, func(h *tar.Header, content io.Reader) error {
		if wanted != nil && !wanted(h.Name) {
			return nil
		}
		return writeEntry(archive, h, content)
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

// fetchProjectFiles fetches the images of the task's large archives. That may take longer than creating a container.
func (c *controller) fetchProjectFiles(ctx context.Context, spec *swarm.ContainerSpec) error {
	for _, r := range spec.Secrets {
		if !state.IsArchive(r) && !state.IsSeed(r) {
			continue
		}
		f := &contentFile{kind: state.KindSecret, id: r.SecretID, name: r.SecretName}
		if err := c.content.fetch(ctx, c.id, f); err != nil {
			return err
		}
		large, err := projectfiles.ParseLarge(f.data)
		if large != nil {
			_, err = c.images.fetchFilesImage(ctx, large.Image)
		}
		if err != nil {
			return fmt.Errorf("the files for %s: %w", r.File.Name, err)
		}
	}
	return nil
}

// openSeed returns the files with which a volume starts, as a tar archive in the order of projectfiles.Walk. They
// belong to the service's user. The caller closes the archive.
func (tv *taskVolumes) openSeed(ctx context.Context, seed *swarm.SecretReference) (io.ReadCloser, error) {
	f := &contentFile{kind: state.KindSecret, id: seed.SecretID, name: seed.SecretName}
	if err := tv.content.fetch(ctx, tv.task.Task.ID, f); err != nil {
		return nil, err
	}
	who, err := tv.serviceUser(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return streamArchive(func(w *tar.Writer) error {
		err := tv.content.walkFiles(ctx, f.data, func(h *tar.Header, content io.Reader) error {
			h.Uid, h.Gid, h.ModTime = who.Uid, who.Gid, now
			return writeEntry(w, h, content)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", f, err)
		}
		return nil
	}), nil
}

func writeEntry(w *tar.Writer, h *tar.Header, content io.Reader) error {
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.CopyN(w, content, h.Size)
	return err
}

// archiveStream is a tar archive that is written while it is read.
type archiveStream struct {
	*io.PipeReader
	done chan struct{}
	err  error // of the writer, after done
}

func streamArchive(write func(*tar.Writer) error) *archiveStream {
	r, w := io.Pipe()
	s := &archiveStream{PipeReader: r, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		archive := tar.NewWriter(w)
		s.err = write(archive)
		if s.err == nil {
			s.err = archive.Close()
		}
		w.CloseWithError(s.err)
	}()
	return s
}

// Close waits until the writer has ended.
func (s *archiveStream) Close() error {
	err := s.PipeReader.Close()
	<-s.done
	return err
}

// serviceUser returns the UID and GID that the task runs as. It looks names up in the image's /etc/passwd and
// /etc/group.
func (tv *taskVolumes) serviceUser(ctx context.Context) (*user.ExecUser, error) {
	name := tv.task.Spec.ContainerSpec.User
	if name == "" {
		config, err := tv.engine.imageConfig(ctx, tv.image.name)
		if err != nil {
			return nil, wrap("inspect image", err)
		}
		name = cmp.Or(config.User, "0:0")
	}
	uid, gid, hasGroup := strings.Cut(name, ":")
	if uid, gid, err := owner(uid, gid); err == nil && hasGroup {
		return &user.ExecUser{Uid: uid, Gid: gid}, nil
	}
	made, err := tv.createIdle(ctx, "0:0", nil)
	if err != nil {
		return nil, wrap("create a container to look into the image", err)
	}
	defer tv.containers.discard(ctx, made.ID)
	passwd, passwdErr := tv.containers.readUserFile(ctx, made.ID, "/etc/passwd")
	groups, groupsErr := tv.containers.readUserFile(ctx, made.ID, "/etc/group")
	if err := cmp.Or(passwdErr, groupsErr); err != nil {
		return nil, err
	}
	who, err := user.GetExecUser(name, nil, bytes.NewReader(passwd), bytes.NewReader(groups))
	if err != nil {
		return nil, fmt.Errorf("user %q of the container: %w", name, err)
	}
	return who, nil
}
