package docker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/raft/state"
)

// An engine answers for a path by creating a container, so it is asked rarely.
const (
	hiddenPresentFor = 10 * time.Minute
	hiddenMissingFor = time.Minute
)

// hiddenSource is the engine's answer for a path that the node's account may not look at.
type hiddenSource struct {
	answer state.BindSource
	until  time.Time
}

// BindSource reports what a task would find at the source of a bind mount. It is cheap enough to be called every few
// seconds, but blocks as long as the path's file system does.
func (e *Executor) BindSource(ctx context.Context, path string) (state.BindSource, error) {
	_, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return e.hiddenSource(ctx, path)
	case err != nil:
		return state.SourceMissing, nil
	}
	isPlaceholder, err := e.directories.isPlaceholder(path)
	if isPlaceholder {
		return state.SourceDoubtful, nil
	}
	return state.SourcePresent, err
}

// hiddenSource is BindSource for a path that the node's account may not look at.
func (e *Executor) hiddenSource(ctx context.Context, path string) (state.BindSource, error) {
	if last, ok := e.hiddenSources.Load(path); ok && time.Now().Before(last.(hiddenSource).until) {
		return last.(hiddenSource).answer, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := e.engine(ctx)
	if err != nil {
		return "", err
	}
	if info.Builtin() || hasSecurityOption(info.Info, "rootless") {
		return state.SourceDoubtful, nil // the engine may get further with the account's range of IDs
	}
	exists, err := e.engineHas(ctx, path)
	if err != nil {
		return "", err
	}
	found := hiddenSource{state.SourceMissing, time.Now().Add(hiddenMissingFor)}
	if exists {
		found = hiddenSource{state.SourcePresent, time.Now().Add(hiddenPresentFor)}
	}
	e.hiddenSources.Store(path, found)
	return found.answer, nil
}

// isPlaceholder reports whether a path is a directory that was created for a task, and has stayed empty and unused.
func (d *directories) isPlaceholder(path string) (bool, error) {
	d.mu.Lock()
	all, err := d.load()
	d.mu.Unlock()
	if !slices.ContainsFunc(all, func(p state.DataPath) bool { return p.Path == path && p.Unused }) {
		return false, err
	}
	filled, err := hasEntries(path)
	return err == nil && !filled, nil // a directory that cannot be listed may have files
}
