package disk

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/volume/pause"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state/reason"
)

// writer is a container that has not ended, and can write to a volume.
type writer struct {
	pause.Container
	paused bool
	// starting is set while a pause would fail, or would disturb the container's first health check.
	starting bool
}

// writers lists the writers of volumes.
func (d *Disk) writers(ctx context.Context, names []string) (out []writer, err error) {
	engine, err := d.helpers.Engine(ctx)
	if err != nil {
		return nil, err
	}
	list, err := d.api.ContainerList(ctx, container.ListOptions{})
	if err != nil {
		return nil, reason.Errorf("list containers: %w", err)
	}
	inEngine, err := d.engineNames(ctx, names)
	if err != nil {
		return nil, err
	}
	writes := func(m container.MountPoint) bool { return seed.Writes(m) && slices.Contains(inEngine, m.Name) }
	writesToPath, err := d.writesToPaths(ctx, names)
	if err != nil {
		return nil, err
	}
	for _, c := range list {
		if !slices.ContainsFunc(c.Mounts, writes) && !writesToPath(c) {
			continue
		}
		found, err := d.api.ContainerInspect(ctx, c.ID)
		switch {
		case cerrdefs.IsNotFound(err):
			continue
		case err != nil:
			return nil, reason.Errorf("inspect container %.12s: %w", c.ID, err)
		case !found.State.Running && !found.State.Paused:
			continue
		}
		w := writer{
			ID: c.ID, Name: strings.TrimPrefix(found.Name, "/"), Pid: found.State.Pid}
		if engine.Builtin() {
			w.Dir = strings.TrimSuffix(found.LogPath, "/"+shim.LogFile)
		}
		isDocker := !engine.Builtin() && !engine.Podman
		health := found.State.Health
		awaitsHealth := isDocker && health != nil && health.Status == container.Starting
		w.starting = w.Pid == 0 || awaitsHealth
		d.mu.Lock()
		w.paused = found.State.Paused || d.held[c.ID]
		d.mu.Unlock()
		out = append(out, w)
	}
	return out, nil
}

// running returns the writers that are not paused.
func running(all []writer) (out []pause.Container) {
	for _, w := range all {
		if !w.paused {
			out = append(out, w.Container)
		}
	}
	return out
}

// toPause returns the containers that a capture has to pause.
func (d *Disk) toPause(ctx context.Context, names []string) ([]pause.Container, error) {
	all, err := d.writers(ctx, names)
	for _, w := range all {
		if w.starting && !w.paused {
			return nil, reason.Errorf("container %s %w", reason.Private(w.Name), ErrStarting)
		}
	}
	return running(all), err
}

// noWriter fails if volumes have a writer, other than those that except accepts. except may be nil.
func (d *Disk) noWriter(ctx context.Context, names []string, except func(writer) bool) error {
	all, err := d.writers(ctx, names)
	for _, w := range all {
		if except == nil || !except(w) {
			return reason.Errorf("%w: container %s runs with %s", ErrWritten, reason.Private(w.Name),
				nameVolumes(names))
		}
	}
	return err
}

// lockPauses takes d.pausing.
func (d *Disk) lockPauses(ctx context.Context) (unlock func(), err error) {
	select {
	case d.pausing <- struct{}{}:
		return func() { <-d.pausing }, nil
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
		done(removeDir)
		return nil, nil, err
	}
	paused, cancel := context.WithCancel(ctx)
	go func() {
		<-p.Over()
		cancel()
	}()
	end = func() (pause.Outcome, error) {
		outcome, err := p.End()
		done(err != nil)
		if err != nil {
			err = reason.Errorf("resume: %w", err)
		}
		return outcome, err
	}
	if err != nil {
		_, resumed := end()
		return nil, nil, errors.Join(reason.Errorf("pause: %w", err), resumed)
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
	all, err := d.writers(ctx, names)
	if err != nil {
		return nil, err
	}
	writers := running(all)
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

// resume ends a pause that a crash or a failure has left behind. It skips containers that Pause is holding.
func (d *Disk) resume(ctx context.Context, plan pause.Plan) error {
	unlock, err := d.lockPauses(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	d.mu.Lock()
	plan.Containers = slices.DeleteFunc(plan.Containers, func(c pause.Container) bool { return d.held[c.ID] })
	d.mu.Unlock()
	plan.Engine = d.api.DaemonHost()
	return plan.Resume()
}
