package docker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/moby/sys/user"

	"github.com/meshswarm/meshswarm/agent/image"
	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/checkout"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// How the node reads the files of a project, which package checkout describes.

// maxUserFile bounds an image's /etc/passwd and /etc/group, in bytes.
const maxUserFile = 1 << 20

// fetchProjectFiles fetches the images of the task's large archives. That may take longer than creating a container.
func (c *controller) fetchProjectFiles(ctx context.Context, spec *swarm.ContainerSpec) error {
	for _, r := range spec.Secrets {
		if !state.IsArchive(r) && !state.IsSeed(r) {
			continue
		}
		f := &contentFile{kind: state.KindSecret, id: r.SecretID, name: r.SecretName}
		if err := c.e.fetchContent(ctx, c.id, f); err != nil {
			return err
		}
		large, err := checkout.ParseLarge(f.data)
		if large != nil {
			_, err = c.e.fetchFilesImage(ctx, large.Image)
		}
		if err != nil {
			return fmt.Errorf("the files for %s: %w", r.File.Name, err)
		}
	}
	return nil
}

// fetchFilesImage returns the engine's ID for the image of a large archive. No registry has such an image.
func (e *Executor) fetchFilesImage(ctx context.Context, name string) (id string, _ error) {
	if image.DigestOf(name) == "" { // a name, or the beginning of an ID, could find the files of another stack
		return "", fmt.Errorf("the name of their image, %.200q, has no ID: deploy the stack again", name)
	}
	if have, err := e.lookupImage(ctx, name); err != nil || have.id != "" {
		return have.id, err
	}
	err := image.ErrNowhere
	if e.cfg.Images != nil {
		task.ProgressMessage(ctx, reason.Public("copying the project's files from another node"))
		id, err = e.cfg.Images.Copy(ctx, image.DigestOf(name), name, func(string) {})
	}
	if err != nil {
		return "", fmt.Errorf("they are not on this node, and cannot be copied (%w): deploy the stack again", err)
	}
	return id, nil
}

// walkImage reads a large archive as its image has it, without the content of its secret files.
func (e *Executor) walkImage(ctx context.Context, large *checkout.Large, visit checkout.Visitor) error {
	id, err := e.fetchFilesImage(ctx, large.Image)
	if err != nil {
		return err
	}
	saved, err := e.api.ImageSave(ctx, []string{id})
	if err != nil {
		return wrap("read the image with the files", err)
	}
	defer saved.Close()
	archive, err := checkout.FindArchive(saved)
	if err != nil {
		return err
	}
	return checkout.Walk(archive, checkout.MaxSize, visit)
}

// walkFiles reads all files that the content of a secret stands for.
func (e *Executor) walkFiles(ctx context.Context, secret []byte, visit checkout.Visitor) error {
	large, err := checkout.ParseLarge(secret)
	if err != nil {
		return err
	}
	if large == nil {
		return checkout.Walk(bytes.NewReader(secret), int64(len(secret)), visit)
	}
	return e.walkImage(ctx, large, func(h *tar.Header, content io.Reader) error {
		if data, isSecret := large.Secret[h.Name]; isSecret && h.Typeflag == tar.TypeReg {
			h.Size = int64(len(data))
			content = bytes.NewReader(data)
		}
		return visit(h, content)
	})
}

// openSeed returns the files with which a volume starts, as a tar archive in the order of checkout.Walk. They belong to
// the service's user. The caller closes the archive.
func (tv *taskVolumes) openSeed(ctx context.Context, seed *swarm.SecretReference) (io.ReadCloser, error) {
	f := &contentFile{kind: state.KindSecret, id: seed.SecretID, name: seed.SecretName}
	if err := tv.e.fetchContent(ctx, tv.task.Task.ID, f); err != nil {
		return nil, err
	}
	who, err := tv.serviceUser(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return streamArchive(func(w *tar.Writer) error {
		err := tv.e.walkFiles(ctx, f.data, func(h *tar.Header, content io.Reader) error {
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

// serviceUser returns the numbers of the user that the task runs as.
func (tv *taskVolumes) serviceUser(ctx context.Context) (*user.ExecUser, error) {
	name := tv.task.Spec.ContainerSpec.User
	if name == "" {
		config, err := tv.e.imageConfig(ctx, tv.image.name)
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
	defer tv.e.discard(ctx, made.ID)
	passwd, passwdErr := tv.e.readUserFile(ctx, made.ID, "/etc/passwd")
	groups, groupsErr := tv.e.readUserFile(ctx, made.ID, "/etc/group")
	if err := cmp.Or(passwdErr, groupsErr); err != nil {
		return nil, err
	}
	who, err := user.GetExecUser(name, nil, bytes.NewReader(passwd), bytes.NewReader(groups))
	if err != nil {
		return nil, fmt.Errorf("user %q of the container: %w", name, err)
	}
	return who, nil
}

// readUserFile reads a container's list of users or groups. A missing one is empty.
func (e *Executor) readUserFile(ctx context.Context, id, file string) ([]byte, error) {
	archive, info, err := e.api.CopyFromContainer(ctx, id, file)
	if err == nil && info.LinkTarget != "" {
		archive.Close()
		archive, _, err = e.api.CopyFromContainer(ctx, id, info.LinkTarget)
	}
	if cerrdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, wrap("read "+file, err)
	}
	defer archive.Close()
	r := tar.NewReader(archive)
	if _, err := r.Next(); err != nil {
		return nil, wrap("read "+file, err)
	}
	return io.ReadAll(io.LimitReader(r, maxUserFile))
}
