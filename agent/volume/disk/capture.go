package disk

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// While the writers run, passes are repeated until one finds less than littleLeft bytes or they stop shrinking, but
	// at most maxPasses times.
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
	ErrBudget = reason.Errorf("the pause does not fit its budget")
	// ErrStarting is wrapped by the error of a capture that has to wait until a container is healthy. Docker would take
	// a pause for the end of its start period, and put off its first check.
	ErrStarting = reason.Errorf("is still starting")
	// ErrWritten is wrapped by the error of a pass during which something has written to the volumes.
	ErrWritten = reason.Errorf("something else writes to the volumes")
)

// CaptureOptions say what Capture takes.
type CaptureOptions struct {
	Volumes []string
	// Dir keeps the base between captures. If it is empty, no base is kept. Parent is the result of Base if the sink
	// has that snapshot, else empty.
	Dir, Parent string
	// BeforePause, unless nil, is called before the last pass, with what the earlier passes have found of PostgreSQL.
	BeforePause func(snapshot.Postgres)
	// Budget is how long writers may be paused, unless Stretch is set.
	Budget  time.Duration
	Stretch *Stretch
}

// Captured describes a capture.
type Captured struct {
	// Time is its instant, and Pause how long the writers were paused for it, in all tries.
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
			_ = f.Close()
			if ok {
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

// Capture sends sink several passes that add up to a crash-consistent copy of the volumes. Only the last pass pauses
// the writers, and it is left out if nothing has changed since the parent. After an error, what sink has received is
// useless, and only Captured.Pause is valid.
func (d *Disk) Capture(ctx context.Context, o CaptureOptions, sink snapshot.Sink) (c Captured, err error) {
	if _, err := d.toPause(ctx, o.Volumes); err != nil {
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
	if sink, err = d.guardSpace(ctx, p, sink); err != nil {
		return c, err
	}
	s, err := newSpool(p, sink)
	if err != nil {
		return c, err
	}
	defer s.close()

	if c, err = d.scanPasses(ctx, s, o); err != nil {
		return c, err
	}
	if err := s.flush(); err != nil || o.Dir == "" {
		return c, err
	}
	return c, o.storeBase(p.base)
}

// captureToSpool is Capture without a sink or a base. The caller closes the spool, which has all passes.
func (d *Disk) captureToSpool(ctx context.Context, o CaptureOptions) (_ *spool, c Captured, err error) {
	if _, err := d.toPause(ctx, o.Volumes); err != nil {
		return nil, c, err
	}
	p, _, err := d.read(ctx, o.Volumes)
	if err != nil {
		return nil, c, err
	}
	defer p.close()

	s, err := newSpool(p, nil)
	if err != nil {
		return nil, c, err
	}
	if c, err = d.scanPasses(ctx, s, o); err != nil {
		s.close()
		return nil, c, err
	}
	return s, c, nil
}

// scanPasses makes the passes of a capture.
func (d *Disk) scanPasses(ctx context.Context, s *spool, o CaptureOptions) (c Captured, err error) {
	inDoubt := false // whether the pause fits
	began, isAsParent := time.Now().UTC(), o.Parent != ""
	beside := func() (copier.Result, error) {
		r, err := s.scanBeside(ctx, copier.Request{Trial: inDoubt})
		isAsParent = isAsParent && r.Unchanged
		if o.Stretch == nil && r.Work > o.Budget/2 {
			inDoubt = true
		}
		return r, err
	}
	for try := 1; ; try++ {
		last, err := converge(o.Budget, o.Parent != "", beside)
		if err != nil {
			return c, err
		}
		if o.BeforePause != nil {
			last.Postgres.Empty = last.Empty
			o.BeforePause(last.Postgres)
		}
		// PostgreSQL needs the last pass, because its WAL continues from the position that BeforePause has just read.
		if isAsParent && try == 1 && len(last.Postgres.Dirs) == 0 {
			return Captured{Time: began, Size: last.Size, Files: last.Files}, nil
		}
		inVain := c.Pause
		c, err = d.lastPass(ctx, s, o, last)
		c.Pause += inVain
		if !errors.Is(err, ErrWritten) || try == maxPauses {
			return c, err
		}
	}
}

// storeBase stores the base for KeepBase. If it equals the parent's, that file only gets a second name.
func (o CaptureOptions) storeBase(base *os.File) error {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return err
	}
	parent, next := filepath.Join(o.Dir, basePrefix+o.Parent), filepath.Join(o.Dir, nextBase)
	if hasContentOf(parent, base) && os.Link(parent, next) == nil {
		return nil
	}
	return durable.Write(next, func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(base, 0, math.MaxInt64))
		return err
	})
}

// hasContentOf reports whether the file at path can be read, and equals f.
func hasContentOf(path string, f *os.File) bool {
	other, err := os.Open(path)
	if err != nil {
		return false
	}
	defer other.Close()
	a, b := sha256.New(), sha256.New()
	_, errA := io.Copy(a, other)
	_, errB := io.Copy(b, io.NewSectionReader(f, 0, math.MaxInt64))
	return errA == nil && errB == nil && bytes.Equal(a.Sum(nil), b.Sum(nil))
}

// converge makes passes while the writers run, until another one would not help. It returns the result of the
// last, whose Work is an estimate for the next. If the first pass is incremental, it reads only the busy
// files, as the next one will. Where that fits the budget, a second one would only store their hot blocks once more.
func converge(budget time.Duration, incremental bool, scan func() (copier.Result, error)) (copier.Result, error) {
	var before copier.Result
	for pass := 1; ; pass++ {
		r, err := scan()
		if err != nil || pass == maxPasses {
			return r, err
		}
		isTiny := r.Sent < littleLeft && r.Work < budget/20
		fitsBudget := incremental && r.Work < budget/2
		if isTiny || fitsBudget {
			return r, nil
		}
		bytesShrink := r.Sent >= littleLeft && r.Sent < before.Sent/2
		workShrinks := r.Work > budget/2 && (pass == 2 || r.Work < before.Work*3/4)
		if pass > 1 && !bytesShrink && !workShrinks {
			return r, nil
		}
		before = r
	}
}

// lastPass scans while the writers are paused.
func (d *Disk) lastPass(ctx context.Context, s *spool, o CaptureOptions, last copier.Result) (c Captured, err error) {
	unlock, err := d.lockPauses(ctx)
	if err != nil {
		return c, err
	}
	defer unlock()
	writers, err := d.toPause(ctx, o.Volumes)
	if err != nil {
		return c, err
	}
	var limit time.Duration
	if len(writers) > 0 {
		if limit, err = o.limit(last); err != nil {
			return c, err
		}
	}
	paused, end, err := d.pause(ctx, writers, limit)
	if err != nil {
		if now, unknown := d.toPause(ctx, o.Volumes); unknown == nil && !slices.Equal(now, writers) {
			err = reason.Errorf("%w: %w", ErrWritten, err) // one has just ended
		}
		return c, err
	}
	c.Time = time.Now().UTC()
	release := func() {}
	if len(writers) > 0 {
		paused, release = o.untilStopping(paused)
	}
	r, err := s.scan(paused, copier.Request{Still: true, Urgent: len(writers) > 0})
	release()
	outcome, resumed := end()
	c.Pause, c.Size, c.Files = outcome.Took, r.Size, r.Files
	switch {
	case resumed != nil || ctx.Err() != nil:
		return c, cmp.Or(resumed, context.Cause(ctx))
	case !outcome.Held:
		return c, reason.Errorf("%w of %v: the files that change were not read in that time", ErrBudget, limit)
	case err != nil:
		return c, written(r, err)
	}
	known := func(w writer) bool { return w.paused || slices.Contains(writers, w.Container) }
	return c, d.noWriter(ctx, o.Volumes, known)
}

// written wraps the error of a scan in ErrWritten if a file was changed during the scan.
func written(r copier.Result, err error) error {
	if r.Changed != "" {
		return reason.Errorf("%w: %w", ErrWritten, err)
	}
	return err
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
