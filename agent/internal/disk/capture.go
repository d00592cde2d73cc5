package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/engine/shim"
	"github.com/meshswarm/meshswarm/agent/internal/disk/copier"
	"github.com/meshswarm/meshswarm/agent/internal/disk/pause"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/snapshot"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

const (
	// Passes beside the writers go on until one finds less than littleLeft bytes or they do not shrink any more, but
	// not beyond maxPasses.
	littleLeft = 16 << 20
	maxPasses  = 6
	// maxPauses is how often a capture pauses if a writer that it has not paused spoils the pass.
	maxPauses = 3

	// The files in CaptureOptions.Dir.
	basePrefix = "base-"
	nextBase   = "next"
)

var (
	// ErrBudget is wrapped by the error of a capture that would pause the writers for longer than its budget.
	ErrBudget = errors.New("the pause does not fit its budget")
	// ErrStarting is wrapped by the error of a capture that has to wait until a container is healthy. Docker would take
	// a pause for the end of its start period, and put off its first check.
	ErrStarting = errors.New("is still starting")
	// ErrWritten is wrapped by the error of a pass during which something has written to the volumes.
	ErrWritten = errors.New("something else writes to the volumes")
)

// CaptureOptions say what Capture takes.
type CaptureOptions struct {
	Volumes []string
	// Dir keeps the base between captures; empty: none is kept. Parent is the result of Base if the sink has that
	// snapshot, else empty.
	Dir, Parent string
	// Budget is how long writers may be paused.
	Budget time.Duration
}

// Captured describes a capture.
type Captured struct {
	// Time is its instant, and Pause how long the writers were paused for it.
	Time  time.Time
	Pause time.Duration
	// Size is in bytes, without holes. Files counts entries of all types.
	Size, Files int64
}

// Base returns the ID of the snapshot that the base in a directory describes; "" if there is no whole base.
func Base(dir string) string {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		id, ok := strings.CutPrefix(e.Name(), basePrefix)
		if f, err := os.Open(filepath.Join(dir, e.Name())); err == nil {
			ok = ok && copier.ValidBase(f)
			if _ = f.Close(); ok {
				return id
			}
		}
	}
	return ""
}

// KeepBase records that the last capture with this directory has become the snapshot with this ID.
func KeepBase(dir, id string) error {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != nextBase {
			_ = os.Remove(filepath.Join(dir, e.Name())) // an older base still fits its own snapshot
		}
	}
	return os.Rename(filepath.Join(dir, nextBase), filepath.Join(dir, basePrefix+id))
}

// Capture gives sink several passes, after which it has the volumes as a loss of power at one instant would have left
// them. After an error it has nothing of use.
func (d *Disk) Capture(ctx context.Context, o CaptureOptions, sink snapshot.Sink) (c Captured, err error) {
	if _, err := d.writers(ctx, o.Volumes, true); err != nil {
		return c, err
	}
	p, _, err := d.read(ctx, o.Volumes)
	if err != nil {
		return c, err
	}
	defer p.close()
	if o.Parent != "" {
		if p.base, err = os.Open(filepath.Join(o.Dir, basePrefix+o.Parent)); err != nil {
			return c, err
		}
	}
	for try := 1; ; try++ {
		last, err := p.converge(ctx, o.Budget, into(sink))
		if err != nil {
			return c, err
		}
		if c, err = d.lastPass(ctx, p, o, last.Work, sink); err == nil {
			break
		} else if !errors.Is(err, ErrWritten) || try == maxPauses {
			return c, err
		}
	}
	if o.Dir == "" {
		return c, nil
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return c, err
	}
	return c, durable.Write(filepath.Join(o.Dir, nextBase), func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(p.base, 0, math.MaxInt64))
		return err
	})
}

// converge makes passes beside the writers until another one would not help. It returns the result of the
// last, whose processor time is an estimate for the next.
func (p *process) converge(
	ctx context.Context, budget time.Duration, read func(io.Reader) error,
) (copier.Result, error) {
	var before copier.Result
	for pass := 1; ; pass++ {
		r, err := p.scan(ctx, copier.Request{}, read)
		small := r.Sent < littleLeft && r.Work < budget/20
		shrinks := pass == 1 || r.Sent >= littleLeft && r.Sent < before.Sent/2 ||
			r.Work > budget/2 && (pass == 2 || r.Work < before.Work*3/4)
		if err != nil || small || !shrinks || pass == maxPasses {
			return r, err
		}
		before = r
	}
}

// lastPass scans into a spool while the writers are paused, and gives that to sink when they run again.
func (d *Disk) lastPass(
	ctx context.Context, p *process, o CaptureOptions, estimate time.Duration, sink snapshot.Sink,
) (c Captured, err error) {
	unlock, err := d.lockPauses(ctx)
	if err != nil {
		return c, err
	}
	defer unlock()
	writers, err := d.writers(ctx, o.Volumes, true)
	if err != nil {
		return c, err
	}
	if len(writers) > 0 && estimate > o.Budget {
		return c, fmt.Errorf("%w of %v: reading the files that change takes %v", ErrBudget, o.Budget,
			estimate.Round(time.Millisecond))
	}
	spool, err := p.tempFile(false)
	if err != nil {
		return c, err
	}
	defer spool.Close()
	paused, end, err := d.pause(ctx, writers, o.Budget)
	if err != nil {
		return c, err
	}
	c.Time = time.Now().UTC()
	r, err := p.scanTo(paused, copier.Request{Still: true, Urgent: len(writers) > 0}, spool, nil)
	outcome, resumed := end()
	switch c.Pause, c.Size, c.Files = outcome.Took, r.Size, r.Files; {
	case resumed != nil || ctx.Err() != nil:
		return c, cmp.Or(resumed, context.Cause(ctx))
	case !outcome.Held:
		return c, fmt.Errorf("%w of %v: the files that change were not read in that time", ErrBudget, o.Budget)
	case err != nil:
		return c, written(r, err)
	}
	// The base has this pass now, so the sink needs it in any case.
	late := d.noOtherWriter(ctx, o.Volumes, writers)
	unlock()
	return c, cmp.Or(into(sink)(io.NewSectionReader(spool, 0, math.MaxInt64)), late)
}

// lockPauses takes d.pausing. unlock may be called again.
func (d *Disk) lockPauses(ctx context.Context) (unlock func(), err error) {
	select {
	case d.pausing <- struct{}{}:
		return sync.OnceFunc(func() { <-d.pausing }), nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// hold records whether Pause keeps containers paused, which the built-in engine does not know.
func (d *Disk) hold(containers []pause.Container, held bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range containers {
		if held {
			d.held[c.ID] = true
		} else {
			delete(d.held, c.ID)
		}
	}
}

// written classifies the error of a scan.
func written(r copier.Result, err error) error {
	if r.Changed != "" {
		return fmt.Errorf("%w: %w", ErrWritten, err)
	}
	return err
}

// noOtherWriter fails if a container that can write to volumes runs, besides those that are known.
func (d *Disk) noOtherWriter(ctx context.Context, names []string, known []pause.Container) error {
	now, err := d.writers(ctx, names, false)
	for _, w := range now {
		if !slices.Contains(known, w) {
			return fmt.Errorf("%w: container %s runs with %s", ErrWritten, w.Name, nameVolumes(names))
		}
	}
	return err
}

// writers lists the containers that run, are not paused, and can write to one of the volumes. With healthy it fails
// for one that a pause would harm.
func (d *Disk) writers(ctx context.Context, names []string, healthy bool) (out []pause.Container, err error) {
	engine, err := d.helpers.Engine(ctx)
	if err != nil {
		return nil, err
	}
	list, err := d.api.ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	writes := func(m container.MountPoint) bool { return m.RW && slices.Contains(names, m.Name) }
	for _, c := range list {
		d.mu.Lock()
		held := d.held[c.ID]
		d.mu.Unlock()
		if held || !slices.ContainsFunc(c.Mounts, writes) {
			continue
		}
		found, err := d.api.ContainerInspect(ctx, c.ID)
		if cerrdefs.IsNotFound(err) || err == nil && (!found.State.Running || found.State.Paused) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("inspect container %.12s: %w", c.ID, err)
		}
		w := pause.Container{ID: c.ID, Name: strings.TrimPrefix(found.Name, "/"), Pid: found.State.Pid}
		if engine.Builtin() {
			w.Dir = strings.TrimSuffix(found.LogPath, "/"+shim.LogFile)
		}
		h := found.State.Health
		if healthy && (w.Pid == 0 || w.Dir == "" && !engine.Podman && h != nil && h.Status == container.Starting) {
			return nil, fmt.Errorf("container %s %w", w.Name, ErrStarting)
		}
		out = append(out, w)
	}
	return out, nil
}

// pause pauses containers until end is called or the budget is spent, which ends the returned context, too.
func (d *Disk) pause(
	ctx context.Context, writers []pause.Container, budget time.Duration,
) (_ context.Context, end func() (pause.Outcome, error), err error) {
	if len(writers) == 0 {
		return ctx, func() (pause.Outcome, error) { return pause.Outcome{Held: true}, nil }, nil
	}
	plan := pause.Plan{Engine: d.api.DaemonHost(), Containers: writers, Budget: budget}
	// The plan is for Run, should the guard die together with the node. A full disk does not prevent the pause.
	dir, done, err := d.work()
	if err != nil {
		done = func(bool) {}
	} else {
		_ = jsonfile.Write(filepath.Join(dir, planFile), plan)
	}
	p, err := pause.Start(plan)
	if p == nil {
		done(false)
		return nil, nil, err
	}
	paused, cancel := context.WithCancel(ctx)
	go func() {
		<-p.Over()
		cancel()
	}()
	end = func() (pause.Outcome, error) {
		outcome, err := p.End()
		if done(err != nil); err != nil {
			err = fmt.Errorf("resume: %w", err)
		}
		return outcome, err
	}
	if err != nil {
		_, resumed := end()
		return nil, nil, errors.Join(fmt.Errorf("pause: %w", err), resumed)
	}
	return paused, end, nil
}

// Pause pauses the containers that can write to volumes, until resume is called or this process ends.
func (d *Disk) Pause(ctx context.Context, names []string) (resume func(), err error) {
	unlock, err := d.lockPauses(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	writers, err := d.writers(ctx, names, false)
	if err != nil {
		return nil, err
	}
	_, end, err := d.pause(ctx, writers, 0)
	if err != nil {
		return nil, err
	}
	d.hold(writers, true)
	return sync.OnceFunc(func() {
		d.hold(writers, false)
		_, _ = end() // Run tries again, and logs
	}), nil
}

// Scan gives sink one pass with everything in volumes that nothing writes to. It fails with ErrWritten if something
// does.
func (d *Disk) Scan(ctx context.Context, names []string, sink snapshot.Sink) error {
	return d.scanOnce(ctx, names, copier.Request{Still: true}, sink)
}

func (d *Disk) scanOnce(ctx context.Context, names []string, r copier.Request, sink snapshot.Sink) error {
	p, _, err := d.read(ctx, names)
	if err != nil {
		return err
	}
	defer p.close()
	return written(p.scan(ctx, r, into(sink)))
}
