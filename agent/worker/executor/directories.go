package executor

import (
	"context"
	"io"
	"os"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// awaitData returns a temporary error while a task has to wait for its paths, or for other writers. It comes before the
// sandbox, whose mount namespace gets a disk that is mounted later only if the machine propagates its mounts.
func (c *controller) awaitData(ctx context.Context, spec *swarm.ContainerSpec) error {
	if err := c.volumes.awaitPaths(ctx, c.task); err != nil {
		return err
	}
	return c.checkWriters(ctx, spec)
}

// noteDirectories records the task's paths of the machine. The spec's templates are filled in.
func (tv *taskVolumes) noteDirectories(spec *swarm.ContainerSpec) error {
	t := *tv.task
	t.Spec.ContainerSpec = spec
	return tv.directories.Note(t)
}

// noteDirectories records the paths of a running task, whose container an earlier release may have created. It does
// nothing once it has succeeded.
func (c *controller) noteDirectories(ctx context.Context) {
	if c.notedDirectories || len(state.Binds(c.task.Spec.ContainerSpec)) == 0 {
		return
	}

	spec, err := c.expand(ctx)
	if err == nil {
		err = c.volumes.noteDirectories(spec)
	}
	if err != nil {
		c.log.Warn("record the directories with the task's data", "err", err)
		return
	}

	c.notedDirectories = true
	c.engineVolumes.changed()
}

func visible(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hasEntries(dir string) (bool, error) {
	f, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if _, err = f.Readdirnames(1); err == io.EOF {
		return false, nil
	}
	return err == nil, err
}
