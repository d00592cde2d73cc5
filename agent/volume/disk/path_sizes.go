package disk

import (
	"context"
	"errors"
	"io/fs"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// A snapshot of paths leaves a twentieth of the disk free, but at least lowSpace and at most maxSpare. It looks at
	// the disk after each spaceStride bytes, so smaller changes are stored even on a disk with less.
	maxSpare    = 2 << 30
	spaceStride = 16 << 20
)

// ErrTooLarge is wrapped by the error of a capture of paths that would fill the node's disk.
var ErrTooLarge = reason.Errorf("the snapshot would fill the node's disk")

// Measure returns about how many bytes a snapshot of a path of the machine has to read. It stops counting above limit.
// With a limit of 0, it only checks that the path can have a snapshot.
func (d *Disk) Measure(ctx context.Context, path string, limit int64) (int64, error) {
	const name = "path"
	d = d.WithPaths(map[string]string{name: path})
	v, err := d.describePath(ctx, name)
	if err != nil || limit == 0 {
		return 0, err
	}

	at, err := d.onMachine(ctx, v)
	if err != nil {
		return 0, err
	}
	size, err := copier.Measure(ctx, []copier.Volume{at}, limit)
	if !errors.Is(err, fs.ErrPermission) {
		return size, err
	}

	p, err := d.start(ctx, []Volume{v}, readOnly)
	if err != nil {
		return 0, err
	}
	defer p.close()
	return p.measure(ctx, limit)
}

// measure returns the bytes of the copier's volumes. It stops counting above limit.
func (p *process) measure(ctx context.Context, limit int64) (int64, error) {
	if err := p.request(copier.Request{Measure: true, Limit: limit}); err != nil {
		return 0, err
	}
	result, err := p.result(ctx)
	return result.Size, err
}

// room returns how many bytes a snapshot of paths may add to the disk of a directory.
var room = func(dir string) int64 {
	var st unix.Statfs_t
	_ = filesystem.Stat(dir, &st) // freeSpace then has no limit
	spare := min(max(int64(st.Blocks)*int64(st.Bsize)/20, lowSpace), maxSpare)
	return freeSpace(dir) - spare
}

// guardSpace keeps a capture of paths from filling the node's disk: unlike a volume, a path may be on a much larger
// one. It fails if the paths have grown by more than there is room for, and returns a sink that fails when the room has
// run out.
func (d *Disk) guardSpace(ctx context.Context, p *process, sink snapshot.Sink) (snapshot.Sink, error) {
	if len(d.paths) == 0 {
		return sink, nil
	}

	allowed := max(room(p.dir), spaceStride)
	limit := copier.BaseSize(p.base) + min(allowed, 1<<60)
	size, err := p.measure(ctx, limit)
	if err != nil {
		return nil, reason.Errorf("measure the files: %w", err)
	}
	if size > limit {
		return nil, tooLarge(reason.Sprintf("the new files have more than the %s that it can spare",
			units.BytesSize(float64(allowed))))
	}
	return &spaceGuard{Sink: sink, dir: p.dir}, nil
}

func tooLarge(why reason.Message) error {
	return reason.Errorf("%w: %s; free some space, or leave the mount out with `x-backup: false`", ErrTooLarge, why)
}

// spaceGuard is a sink that fails when the disk of a directory has no room left.
type spaceGuard struct {
	snapshot.Sink
	dir       string
	unchecked int
}

func (g *spaceGuard) Block(index int64, data []byte) error {
	g.unchecked += len(data)
	if g.unchecked > spaceStride {
		g.unchecked = 0
		if room(g.dir) <= 0 {
			return tooLarge(reason.Public("too many files have changed"))
		}
	}
	return g.Sink.Block(index, data)
}
