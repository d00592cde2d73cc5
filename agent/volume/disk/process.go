package disk

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	pipeSize = 1 << 20
	// lowSpace is the free space below which a disk is nearly full.
	lowSpace = 256 << 20
)

// process is a running copier.
type process struct {
	conn    *net.UnixConn
	dir     string
	volumes []copier.Volume
	// base describes what the receiver has after the last scan. It is nil if the receiver has nothing.
	base *os.File
	// close removes the container and the directory.
	close func()
}

// Values for the write argument of start.
const readWrite, readOnly = true, false

// start runs a copier for volumes that exist.
func (d *Disk) start(ctx context.Context, volumes []Volume, write bool) (*process, error) {
	return d.launch(ctx, func(p *process) ([]mount.Mount, error) { return d.locate(ctx, p, volumes, write) })
}

// launch runs a copier with the mounts that prepare returns.
func (d *Disk) launch(ctx context.Context, prepare func(*process) ([]mount.Mount, error)) (_ *process, err error) {
	dir, done, err := d.work()
	if err != nil {
		return nil, err
	}
	p := &process{dir: dir}
	var id string // of the container
	p.close = func() {
		if p.conn != nil {
			_ = p.conn.Close()
		}
		_ = p.base.Close()
		isStopped := id != "" && d.helpers.Stop(context.WithoutCancel(ctx), id) == nil
		done(!isStopped)
	}
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	mounts, err := prepare(p)
	if err != nil {
		return nil, err
	}
	p.conn, err = copier.Socket.Accept(ctx, dir, func() (err error) {
		// An engine goes on with a request that is given up, and the container would then be left behind.
		id, err = d.helpers.Start(context.WithoutCancel(ctx), copier.Command, dir, mounts,
			map[string]string{labelCopier: dir})
		return cmp.Or(err, context.Cause(ctx))
	})
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = reason.Errorf("the container that copies volumes does not answer: %w", err)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// locate sets where a copier finds volumes, and returns its mounts.
func (d *Disk) locate(ctx context.Context, p *process, volumes []Volume, write bool) (all []mount.Mount, _ error) {
	info, err := d.helpers.Engine(ctx)
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		if v.path != "" {
			at, m, err := d.locatePath(ctx, v, info.Builtin())
			if err != nil {
				return nil, err
			}
			all = append(all, m)
			p.volumes = append(p.volumes, at)
			continue
		}

		inEngine, _, err := d.helpers.Locate(ctx, v.Name)
		if err != nil {
			return nil, err
		}
		at := copier.Volume{Name: cmp.Or(v.From, v.Name), Dir: mountsDir + v.Name}
		all = append(all, mount.Mount{
			Type: mount.TypeVolume, Source: inEngine, Target: at.Dir, ReadOnly: !write,
			VolumeOptions: &mount.VolumeOptions{NoCopy: true},
		})
		if info.Builtin() { // its helper containers see the machine's file system
			found, err := d.api.VolumeInspect(ctx, inEngine)
			if err != nil {
				return nil, reason.Errorf("inspect volume %s: %w", v.Name, err)
			}
			at.Dir = found.Mountpoint
			if text, ok := found.Status[engine.OwnerStatus].(string); ok {
				at.Owner = &copier.Owner{}
				_, _ = fmt.Sscanf(text, "%d:%d", &at.Owner.UID, &at.Owner.GID)
			}
		}
		p.volumes = append(p.volumes, at)
	}
	slices.SortFunc(p.volumes, func(a, b copier.Volume) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// read runs a copier that scans whole volumes of this node.
func (d *Disk) read(ctx context.Context, names []string) (*process, []Volume, error) {
	volumes, err := d.Describe(ctx, names) // the engine would create those that are missing
	if err != nil {
		return nil, nil, err
	}
	p, err := d.start(ctx, volumes, readOnly)
	return p, volumes, err
}

// request asks the copier for a pass. result waits for the answer.
func (p *process) request(r copier.Request, files ...*os.File) error {
	r.Volumes = p.volumes
	if err := copier.Send(p.conn, r, files...); err != nil {
		return reason.Errorf("the container that copies volumes has ended: %w", err)
	}
	return nil
}

// result returns the answer to a request. If ctx ends first, it hangs up, which ends the copier.
func (p *process) result(ctx context.Context) (r copier.Result, err error) {
	defer context.AfterFunc(ctx, func() { _ = p.conn.Close() })()
	if _, err := copier.Receive(p.conn, &r); err != nil {
		return r, cmp.Or(context.Cause(ctx), reason.Errorf("the container that copies volumes has ended: %w", err))
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

// freeSpace returns how many bytes a directory's file system has left. If that is unknown, a write will tell.
func freeSpace(dir string) int64 {
	var fs unix.Statfs_t
	if filesystem.Stat(dir, &fs) != nil {
		return math.MaxInt64
	}
	return int64(fs.Bavail) * int64(fs.Bsize)
}

func nearlyFull(dir string) bool { return freeSpace(dir) < lowSpace }

// Values for the orMemory argument of tempFile.
const diskOrMemory, diskOnly = true, false

// tempFile returns a file without a name. With orMemory it is in memory if the disk is nearly full, so that
// volumes can be moved off such a disk.
func (p *process) tempFile(orMemory bool) (*os.File, error) {
	if orMemory && nearlyFull(p.dir) {
		fd, err := unix.MemfdCreate("base", unix.MFD_CLOEXEC)
		return os.NewFile(uintptr(fd), "base"), err
	}
	f, err := os.OpenFile(filepath.Join(p.dir, "temp"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_ = os.Remove(f.Name()) // or with the directory
	}
	return f, err
}

// scanTo writes the changes since the last scan to out. sent, if not nil, is called once out has been passed to the
// copier, so that the caller can close it.
func (p *process) scanTo(ctx context.Context, r copier.Request, out *os.File, sent func()) (copier.Result, error) {
	next, err := p.tempFile(diskOrMemory)
	if err == nil {
		files := []*os.File{out, next}
		if p.base != nil {
			files = append(files, p.base)
		}
		err = p.request(r, files...)
	}
	if sent != nil {
		sent()
	}
	var result copier.Result
	if err == nil {
		result, err = p.result(ctx)
	}
	if err == nil {
		p.base, next = next, p.base
	}
	_ = next.Close()
	return result, err
}

// scan is scanTo with a pipe as the output, which read consumes. The copier's error takes precedence over the one that
// read gets from the truncated stream.
func (p *process) scan(ctx context.Context, r copier.Request, read func(io.Reader) error) (copier.Result, error) {
	in, out, err := pipe()
	if err != nil {
		return copier.Result{}, err
	}
	defer in.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream := &endReader{r: in}
	failed := make(chan error, 1)
	go func() {
		err := read(stream)
		if err != nil && !stream.ended {
			cancel(err)
		}
		failed <- err
	}()
	result, err := p.scanTo(ctx, r, out, func() { _ = out.Close() })
	if err != nil {
		_ = in.Close()
	}
	return result, cmp.Or(err, <-failed)
}

// endReader notes that its reader has ended.
type endReader struct {
	r     io.Reader
	ended bool
}

func (e *endReader) Read(b []byte) (int, error) {
	n, err := e.r.Read(b)
	e.ended = e.ended || err != nil
	return n, err
}

// into returns a reader for scan that decodes the stream.
func into(sink snapshot.Sink) func(io.Reader) error {
	return func(r io.Reader) error { return snapshot.Decode(bufio.NewReaderSize(r, 4*snapshot.BlockSize), sink) }
}

func pipe() (r, w *os.File, err error) {
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, nil, err
	}
	_, _ = unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, pipeSize) // where that is not allowed, it is slower
	return os.NewFile(uintptr(fds[0]), "pipe"), os.NewFile(uintptr(fds[1]), "pipe"), nil
}
