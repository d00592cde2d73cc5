package subject

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// command runs the swarm's binary as a client of a node, and returns its output.
func (s *Swarm) command(ctx context.Context, node string, input io.Reader, args ...string) (string, error) {
	cmd := s.bed.Command(ctx, "", s.program, append([]string{"-H", "unix://" + s.socket(node)}, args...)...)
	cmd.Stdin = input
	out, err := s.bed.Output(cmd)
	return strings.TrimSpace(string(out)), err
}

// AddSite makes a task's port a web site.
func (s *Swarm) AddSite(ctx context.Context, t Task, host string, port int) error {
	_, err := s.command(ctx, "one", nil, "service", "update", "--detach", "--web-add", fmt.Sprint(host, ":", port),
		t.Service)
	return err
}

// archive returns a tar archive with one file.
func archive(name string, content []byte) (io.Reader, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}); err != nil {
		return nil, err
	}
	if _, err := w.Write(content); err != nil {
		return nil, err
	}
	return &b, w.Close()
}

// noise returns an archive with size random bytes.
func noise(size int64) (io.Reader, error) {
	content := make([]byte, size)
	rand.Read(content)
	return archive("noise", content)
}

func newName() string { return strings.ToLower(rand.Text()) }

// MoveVolume returns how long it takes to move a volume of size bytes from a node to the other.
func (s *Swarm) MoveVolume(ctx context.Context, from, to string, size int64) (time.Duration, error) {
	// Only a manager imports volumes, so those of node two have come from there.
	if from == "two" && s.moved[size] == "" {
		if _, err := s.MoveVolume(ctx, to, from, size); err != nil {
			return 0, err
		}
	}
	name := s.moved[size]
	delete(s.moved, size)
	if from == "one" {
		data, err := noise(size)
		if err != nil {
			return 0, err
		}
		name = newName()
		if _, err := s.command(ctx, from, data, "volume", "import", "--quiet", name); err != nil {
			return 0, err
		}
	}
	begin := time.Now()
	_, err := s.command(ctx, "one", nil, "volume", "move", "--to", to, name)
	if err == nil && to == "two" {
		s.moved[size] = name
	}
	return time.Since(begin), err
}

// CopyImage creates an image of size bytes on a node, and a service with it on the other. It returns how long that node
// takes to get the image. The task then fails, because the image has no program.
func (s *Swarm) CopyImage(ctx context.Context, from, to string, size int64) (time.Duration, error) {
	name := newName()
	data, err := noise(size)
	if err != nil {
		return 0, err
	}
	id, err := s.command(ctx, from, data, "image", "import", "-", name)
	if err != nil {
		return 0, err
	}
	target, err := client.NewClientWithOpts(client.WithHost("unix://"+s.socket(to)), client.WithAPIVersionNegotiation())
	if err != nil {
		return 0, err
	}
	defer target.Close()
	begin := time.Now()
	// Only the names of a manager's images count in the swarm, so the service has the ID.
	if _, err := s.command(ctx, "one", nil, "service", "create", "--detach", "--name", name, "--no-resolve-image",
		"--restart-condition", "none", "--constraint", "node.hostname=="+to, id, "/none"); err != nil {
		return 0, err
	}
	for {
		_, err := target.ImageInspect(ctx, id)
		if err == nil {
			return time.Since(begin), s.api.ServiceRemove(ctx, name)
		}
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return 0, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
