package engine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// containerFiles serves `docker cp`, export and diff. engine/archive reads and writes the files, inside the
// container.
type containerFiles struct {
	table    *containerTable
	runtimes *runtimes
	images   *imageStore
	launcher *launcher
}

// copyTime bounds how long a container may take to say what is at a path.
const copyTime = time.Minute

// pipeSize is the largest pipe buffer that Linux allows an account by default.
const pipeSize = 1 << 20

// ContainerStatPath implements Docker's container backend.
func (cf *containerFiles) ContainerStatPath(name, path string) (*container.PathStat, error) {
	ctx, cancel := context.WithTimeout(context.Background(), copyTime)
	defer cancel()
	var out bytes.Buffer
	if err := cf.do(ctx, name, archive.Request{Do: archive.Stat, Path: path}, nil, &out); err != nil {
		return nil, err
	}
	s := &container.PathStat{}
	return s, json.Unmarshal(out.Bytes(), s)
}

// ContainerArchivePath implements Docker's container backend.
func (cf *containerFiles) ContainerArchivePath(name, path string) (io.ReadCloser, *container.PathStat, error) {
	r, w := io.Pipe()
	go func() {
		w.CloseWithError(cf.do(context.Background(), name, archive.Request{Do: archive.Read, Path: path}, nil, w))
	}()
	in := bufio.NewReader(r)
	stat := &container.PathStat{}
	line, err := in.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, stat)
	}
	if err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{in, r}, stat, nil
}

// ContainerExtractToDir implements Docker's container backend.
func (cf *containerFiles) ContainerExtractToDir(name, path string, copyOwner, keepType bool, content io.Reader) error {
	r := archive.Request{Do: archive.Write, Path: path, KeepType: keepType}
	if copyOwner { // in Docker's API, this gives the files to the container's user
		c, err := cf.table.find(name)
		if err != nil {
			return err
		}
		if c.Config.User != "" && !c.Direct {
			files, done, err := cf.images.files(c.Image)
			if err != nil {
				return err
			}
			defer done()
			who, _, err := findUser(files, c.Config.User, nil)
			if err != nil {
				return err
			}
			r.Owner = &archive.Owner{UID: int(who.UID), GID: int(who.GID)}
		}
	}
	return withPlainArchive(content, func(plain io.Reader) error {
		return cf.do(context.Background(), name, r, plain, nil)
	})
}

// ContainerExport implements Docker's container backend. As in Docker, what is mounted is not part of it.
func (cf *containerFiles) ContainerExport(ctx context.Context, name string, out io.Writer) error {
	c, err := cf.table.find(name)
	if err != nil {
		return err
	}
	r := archive.Request{Do: archive.Read, Path: "/"}
	const gVisor = true
	kernelMounts := []specs.Mount{{Destination: "/proc"}, {Destination: "/dev"}, {Destination: "/sys"}}
	for _, m := range append(containerMounts(c, &shim.Spec{}, gVisor), kernelMounts...) {
		r.Exclude = append(r.Exclude, strings.TrimPrefix(m.Destination, "/")+"/*")
	}
	return cf.do(ctx, name, r, nil, &afterLine{to: out})
}

// afterLine writes what comes after the first line.
type afterLine struct {
	to     io.Writer
	passed bool
}

func (a *afterLine) Write(b []byte) (int, error) {
	if a.passed {
		return a.to.Write(b)
	}
	i := bytes.IndexByte(b, '\n')
	a.passed = i >= 0
	if !a.passed {
		return len(b), nil
	}
	n, err := a.to.Write(b[i+1:])
	return i + 1 + n, err
}

// do runs an archive request inside a container. For a stopped container, it starts a temporary one with the same files
// and mounts. holder means that temporary container here.
func (cf *containerFiles) do(ctx context.Context, name string, r archive.Request, in io.Reader, out io.Writer) error {
	c, err := cf.table.find(name)
	if err != nil {
		return err
	}
	if err := cf.table.awaitProcess(ctx, c); err != nil {
		return err
	}
	now, inKernel := cf.table.current(c), cf.runtimes.of(c) != nil
	switch {
	case c.Direct:
		err = cf.mountedFiles(c, r, in, out)
	case now.Paused:
		return errdefs.Conflict(fmt.Errorf("container %s is paused, unpause the container before copying", c.ID))
	case now.Running:
		err = cf.runProgram(ctx, c, r, in, out)
	default:
		err = cf.whileStopped(ctx, c, func(holder *ctr) error {
			if err := cf.runProgram(ctx, holder, r, in, out); err != nil || r.Do != archive.Write || inKernel {
				return err
			}
			return keepWritten(ctx, holder, c)
		})
	}
	f, failed := errors.AsType[*archive.Failure](err)
	if !failed {
		return err
	}
	ended := !now.Started.IsZero() && !now.Running
	switch {
	case f.NotFound && ended && !inKernel:
		//lint:ignore ST1005 Docker's text
		return errdefs.NotFound(fmt.Errorf("Could not find the file %s in container %s: the container has ended, and "+
			"what it has written outside of volumes and mounts is gone with it", r.Path, name))
	case f.NotFound:
		//lint:ignore ST1005 Docker's text
		return errdefs.NotFound(fmt.Errorf("Could not find the file %s in container %s", r.Path, name))
	case f.Invalid:
		return errdefs.InvalidParameter(err)
	}
	return errdefs.System(err)
}

// runProgram runs this binary in a running container to carry out r, as the container's root with all capabilities.
func (cf *containerFiles) runProgram(
	ctx context.Context, c *ctr, r archive.Request, in io.Reader, out io.Writer,
) error {
	if first := cf.table.nativePid(c); first != 0 {
		r.Root = fmt.Sprintf("/proc/%d/root", first)
		r.Namespace = fmt.Sprintf("/proc/%d/ns/mnt", first)
		if s, err := shim.ReadSpec(c.dir); err == nil && s.Supervisor.Users {
			r.Owner = &archive.Owner{UID: s.UID, GID: s.GID} // there is no other
		}
	}
	args, err := r.Args()
	if err != nil {
		return err
	}
	all := gvisor.Capabilities()
	process, err := json.Marshal(specs.Process{
		Args: append([]string{Name}, args...), Cwd: "/", Env: []string{defaultPath},
		Capabilities: &specs.LinuxCapabilities{Bounding: all, Effective: all, Permitted: all},
	})
	if err != nil {
		return err
	}
	var failure bytes.Buffer
	if out == nil {
		out = io.Discard
	}
	s, err := openStreams(nil, in, out, &failure)
	if err != nil {
		return err
	}
	defer s.close()
	for _, f := range []*os.File{s.theirs.Stdin, s.theirs.Stdout} {
		if f != nil { // a large pipe saves context switches; without it, copying is only slower
			_, _ = unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, pipeSize)
		}
	}
	code, err := c.shim().Program(ctx, process, args, s.theirs, func(int) { s.given() })
	s.given()
	s.output.Wait()
	if err != nil || code == 0 {
		return err
	}
	text := strings.TrimSpace(failure.String())
	f := &archive.Failure{}
	if err := json.Unmarshal([]byte(text[strings.LastIndex(text, "\n")+1:]), f); err != nil {
		return fmt.Errorf("copy files of the container: exit code %d: %s", code, text)
	}
	return f
}

// whileStopped starts a temporary container, holder, with the files and mounts of the stopped container c. It calls do,
// and removes holder again.
func (cf *containerFiles) whileStopped(ctx context.Context, c *ctr, do func(holder *ctr) error) (err error) {
	c.files.Lock()
	defer c.files.Unlock()
	cf.table.mu.Lock()
	changed := c.Running || c.removing
	h := &ctr{standsFor: c,
		ID: newID(), Name: c.Name, Image: c.Image, Mounts: c.Mounts, guesses: c.guesses, IDs: cf.runtimes.ids.Key(),
		Config: &container.Config{User: c.Config.User, Env: c.Config.Env, Labels: c.Config.Labels},
		HostConfig: &container.HostConfig{
			NetworkMode: "none", ReadonlyRootfs: c.HostConfig.ReadonlyRootfs, Tmpfs: c.HostConfig.Tmpfs,
			Mounts: c.HostConfig.Mounts, Runtime: c.HostConfig.Runtime, Init: new(true), // without a command, it waits
		}}
	cf.table.mu.Unlock()
	if changed {
		return errdefs.Conflict(fmt.Errorf("container %s has been started or removed meanwhile: try again", c.ID))
	}
	h.dir = cf.runtimes.dir.path("c", h.ID[:12]) // without container.json, it is removed when the engine starts
	if err := os.Mkdir(h.dir, 0o700); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, userns.RemoveAll(h.dir)) }()
	if _, err := os.Stat(c.written()); err == nil {
		if err := os.Link(c.written(), h.written()); err != nil {
			return err
		}
	}
	spec, err := cf.launcher.shimSpec(h)
	if err != nil {
		return err
	}
	spec.Files = c.dir
	if err := spec.Write(h.dir); err != nil {
		return err
	}
	const ownNetwork = true
	if _, err := shim.Start(h.dir, namespaces(ownNetwork), &cf.runtimes.ids); err != nil {
		return err
	}
	stop, err := h.attend()
	if err != nil {
		return fmt.Errorf("open the files of the container: %w", err)
	}
	err = do(h)
	_, kerr := stop()
	return errors.Join(err, kerr)
}

// written returns the path of the archive with the files that `docker cp` has written into the stopped container.
// gVisor applies that archive when the container starts.
func (c *ctr) written() string { return filepath.Join(c.dir, "written.tar") }

// keepWritten saves the changed files of the temporary container holder, so that c starts with them.
func keepWritten(ctx context.Context, holder, c *ctr) error {
	if bundle, err := shim.ReadBundle(holder.dir); err != nil || bundle.Root.Readonly { // only mounts have changed
		return err
	}
	tmp := c.written() + ".tmp"
	if err := writeUpper(ctx, holder, tmp); err != nil {
		return errors.Join(fmt.Errorf("keep the copied files: %w", err), os.Remove(tmp))
	}
	f, err := os.Open(tmp)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil { // half an archive would fail each start
		return err
	}
	return os.Rename(tmp, c.written())
}
