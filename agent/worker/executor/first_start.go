package executor

import (
	"context"
	"path"
	"slices"
	"time"
)

// FirstStart returns when the first container of some tasks has started, and the VOLUMEs of their images. It fails if a
// container is gone. The time is zero if none has started.
func (e *Executor) FirstStart(ctx context.Context, taskIDs []string) (first time.Time, declared []string, _ error) {
	for _, id := range taskIDs {
		found, err := e.containers.ofTask(ctx, id)
		if err != nil {
			return first, nil, err
		}

		started, err := time.Parse(time.RFC3339Nano, found.State.StartedAt)
		hasStarted := err == nil && started.Unix() > 0
		if hasStarted && (first.IsZero() || started.Before(first)) {
			first = started
		}

		image, err := e.engine.api.ImageInspect(ctx, found.Image)
		if err != nil {
			return first, nil, wrap("inspect image", err)
		}
		if image.Config != nil {
			for at := range image.Config.Volumes {
				declared = append(declared, path.Join("/", at))
			}
		}
	}

	slices.Sort(declared)
	return first, slices.Compact(declared), nil
}
