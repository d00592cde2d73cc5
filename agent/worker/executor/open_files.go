package executor

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
)

// maxOpenFiles is the highest soft limit that a task gets by default, as on the built-in engine. Some programs take
// time or memory for each descriptor that they could have.
const maxOpenFiles = 1 << 20

// raiseOpenFiles lets a task on Docker open as many files as its hard limit allows, as the other engines do. With
// containerd 2, it would get 1,024. A limit of the service or of Docker's default-ulimits stays.
func (c *controller) raiseOpenFiles(ctx context.Context, host *container.HostConfig, info Engine) error {
	if info.Builtin() || info.Podman || hasFileLimit(host) {
		return nil
	}
	hard := c.engine.openFiles.Load()
	if hard == nil {
		limit, err := c.sandbox.inheritedFileLimit(ctx)
		if err != nil {
			return err
		}
		hard = &limit
		c.engine.openFiles.Store(hard)
	}
	if *hard > 0 {
		limit := &container.Ulimit{Name: "nofile", Soft: min(*hard, maxOpenFiles), Hard: *hard}
		host.Ulimits = append(slices.Clone(host.Ulimits), limit)
	}
	return nil
}

// inheritedFileLimit returns the hard limit of open files that the engine's containers inherit. Docker does not report
// it, and a higher one may fail. The result is 0 if Docker is configured with a limit, or the sandbox is too old.
func (sb *taskSandbox) inheritedFileLimit(ctx context.Context) (int64, error) {
	found, err := sb.inspect(ctx)
	if err == nil {
		err = sb.check(ctx, found)
	}
	if err != nil || hasFileLimit(found.HostConfig) {
		return 0, err
	}
	h, err := sb.handover(ctx)
	if err != nil {
		return 0, err
	}
	return h.MaxFiles, h.Close()
}

func hasFileLimit(host *container.HostConfig) bool {
	isFiles := func(u *container.Ulimit) bool { return u != nil && u.Name == "nofile" }
	return host != nil && slices.ContainsFunc(host.Ulimits, isFiles)
}
