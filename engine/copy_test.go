package engine_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/pkg/stdcopy"
)

// put copies a directory with a file of user 1234 and a link into a container.
func (e *testEngine) put(t *testing.T, id, dir string) error {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err := errors.Join(
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "new/", Mode: 0o750, Uid: 1234, Gid: 5678}),
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: "new/link", Linkname: "file", Uid: 1234, Gid: 5678}),
		w.WriteHeader(&tar.Header{Name: "new/file", Mode: 0o640, Size: 4, Uid: 1234, Gid: 5678}),
	)
	if err == nil {
		_, err = w.Write([]byte("text"))
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return e.CopyToContainer(t.Context(), id, dir, &b, container.CopyToContainerOptions{})
}

// get describes the files that are copied from a container.
func (e *testEngine) get(t *testing.T, id, path string) (string, error) {
	t.Helper()
	r, _, err := e.CopyFromContainer(t.Context(), id, path)
	if err != nil {
		return "", err
	}
	defer r.Close()
	var out strings.Builder
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		if err == io.EOF {
			return out.String(), nil
		}
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&out, "%s %o %d:%d %s%s\n", h.Name, h.Mode&0o777, h.Uid, h.Gid, data, h.Linkname)
	}
}

const copied = "new/ 750 1234:5678 \nnew/file 640 1234:5678 text\nnew/link 777 1234:5678 file\n"

// testCopy copies files to and from containers, at paths of the image and of volumes.
func testCopy(t *testing.T, e *testEngine) {
	created, err := e.ContainerCreate(t.Context(),
		&container.Config{Image: testImage, Cmd: []string{"write", "/started", "x"}},
		&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{{Type: mount.TypeVolume, Target: "/volume"}}},
		nil, nil, "copies")
	if err != nil {
		t.Fatal(err)
	}
	id := created.ID
	check := func(when, path string) {
		t.Helper()
		if got, err := e.get(t, id, path); err != nil || got != copied {
			t.Errorf("%s: %s: %v\n%s", when, path, err, got)
		}
	}
	if got, err := e.get(t, id, "/etc/hostname"); err != nil || !strings.HasPrefix(got, "hostname 644 0:0 ") {
		t.Errorf("a file of a container that has not started: %q, %v", got, err)
	}
	for _, dir := range []string{"/etc", "/volume"} {
		if err := e.put(t, id, dir); err != nil {
			t.Errorf("copy to %s before the start: %v", dir, err)
		}
	}
	check("before the start", "/etc/new")
	if err := e.ContainerStart(t.Context(), id, container.StartOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := e.put(t, id, "/"); err != nil {
		t.Errorf("copy to a running container: %v", err)
	}
	check("running", "/etc/new")
	check("running", "/new")
	if stat, err := e.ContainerStatPath(t.Context(), id, "/new/link"); err != nil || stat.LinkTarget != "/new/file" {
		t.Errorf("a link: %+v, %v", stat, err)
	}
	if _, err := e.get(t, id, "/missing"); !cerrdefs.IsNotFound(err) {
		t.Errorf("a file that is not there: %v", err)
	}
	if err := e.put(t, id, "/new/file"); !cerrdefs.IsInvalidArgument(err) {
		t.Errorf("copy below a file: %v", err)
	}
	if err := e.put(t, id, "/sys"); !cerrdefs.IsInvalidArgument(err) {
		t.Errorf("copy to a read-only file system: %v", err)
	}
	changes, err := e.ContainerDiff(t.Context(), id)
	if got := fmt.Sprint(changes); err != nil || !strings.Contains(got, "C /etc") ||
		!strings.Contains(got, "A /etc/new/file") || !strings.Contains(got, "A /started") {
		t.Errorf("changes: %s, %v", got, err)
	}
	if err := e.ContainerStop(t.Context(), id, container.StopOptions{}); err != nil {
		t.Fatal(err)
	}
	check("after the end", "/etc/new")
	if _, err := e.get(t, id, "/started"); !cerrdefs.IsNotFound(err) || !strings.Contains(err.Error(), "has ended") {
		t.Errorf("a file that has gone with the container: %v", err)
	}
	if err := e.ContainerRemove(t.Context(), id, container.RemoveOptions{RemoveVolumes: true}); err != nil {
		t.Error(err)
	}
}

// testAttach: as with `docker run --rm`, a client that is attached before the start gets all output.
func testAttach(t *testing.T, e *testEngine) {
	for range 3 {
		c, err := e.ContainerCreate(t.Context(),
			&container.Config{Image: testImage, Cmd: []string{"exit", "0"}, OpenStdin: true, StdinOnce: true},
			&container.HostConfig{NetworkMode: "none", AutoRemove: true}, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		a, err := e.ContainerAttach(t.Context(), c.ID,
			container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := e.ContainerStart(t.Context(), c.ID, container.StartOptions{}); err != nil {
			t.Error(err)
		}
		var out, errs strings.Builder
		if _, err := stdcopy.StdCopy(&out, &errs, a.Reader); err != nil {
			t.Error(err)
		}
		a.Close()
		if out.String() != "to standard output\n" || errs.String() != "to standard error\n" {
			t.Errorf("attached: %q, %q", out.String(), errs.String())
		}
	}
	c, err := e.ContainerCreate(t.Context(),
		&container.Config{Image: testImage, Entrypoint: []string{"/missing"}},
		&container.HostConfig{NetworkMode: "none"}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := e.ContainerStart(t.Context(), c.ID, container.StartOptions{}); err == nil ||
		!strings.Contains(err.Error(), "no such file") {
		t.Errorf("start of a program that the image does not have: %v", err)
	}
	if i, err := e.ContainerInspect(t.Context(), c.ID); err != nil || i.State.ExitCode != 127 {
		t.Errorf("its exit code: %+v, %v", i.State, err)
	}
	if err := e.ContainerRemove(t.Context(), c.ID, container.RemoveOptions{}); err != nil {
		t.Error(err)
	}
}
