package executor

import (
	"context"
	"path"
	"slices"
	"time"
)

// Starts describes the containers of some tasks.
type Starts struct {
	// Created and Started are the earliest of those times. Started is zero if none has started.
	Created, Started time.Time
	// Volumes has the VOLUMEs of their images.
	Volumes []string
}

// FirstStart describes the containers of some tasks. It fails if one is gone.
func (e *Executor) FirstStart(ctx context.Context, taskIDs []string) (first Starts, _ error) {
	for _, id := range taskIDs {
		found, err := e.containers.ofTask(ctx, id)
		if err != nil {
			return Starts{}, err
		}
		first.Created = earlierOf(first.Created, found.Created)
		first.Started = earlierOf(first.Started, found.State.StartedAt)

		image, err := e.engine.api.ImageInspect(ctx, found.Image)
		if err != nil {
			return Starts{}, wrap("inspect image", err)
		}
		if image.Config != nil {
			for at := range image.Config.Volumes {
				first.Volumes = append(first.Volumes, path.Join("/", at))
			}
		}
	}

	slices.Sort(first.Volumes)
	first.Volumes = slices.Compact(first.Volumes)
	return first, nil
}

// earlierOf returns the earlier of a time and one from an engine, ignoring those that are not set.
func earlierOf(t time.Time, text string) time.Time {
	other, err := time.Parse(time.RFC3339Nano, text)
	isSet := err == nil && other.Unix() > 0
	if isSet && (t.IsZero() || other.Before(t)) {
		return other
	}
	return t
}
