package executor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/state"
)

// Asking the engine about a path takes a new container, so its answers are cached for these times.
const (
	hiddenPresentFor = 10 * time.Minute
	hiddenMissingFor = time.Minute
)

// hiddenSource is the engine's answer for a path that the node's account may not look at.
type hiddenSource struct {
	answer state.BindSource
	until  time.Time
}

// bindSources finds out what is at the paths of this machine that tasks mount.
type bindSources struct {
	engine      *engineClient
	helpers     *helperContainers
	directories *directories.Record

	hidden sync.Map // a hiddenSource for each path that only the engine may look at
}

// look implements Executor.BindSource.
func (b *bindSources) look(ctx context.Context, path string) (state.BindSource, error) {
	_, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return b.lookHidden(ctx, path)
	case err != nil:
		return b.directories.Source(path, state.SourceMissing)
	}
	return b.directories.Source(path, state.SourcePresent)
}

// lookHidden is look for a path that the node's account may not look at.
func (b *bindSources) lookHidden(ctx context.Context, path string) (state.BindSource, error) {
	if last, ok := b.hidden.Load(path); ok && time.Now().Before(last.(hiddenSource).until) {
		return last.(hiddenSource).answer, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := b.engine.info(ctx)
	if err != nil {
		return "", err
	}
	if info.Builtin() || hasSecurityOption(info.Info, "rootless") {
		return state.SourceDoubtful, nil // the engine may get further with the account's range of IDs
	}
	exists, err := b.helpers.engineHas(ctx, path)
	if err != nil {
		return "", err
	}
	found := hiddenSource{state.SourceMissing, time.Now().Add(hiddenMissingFor)}
	if exists {
		found = hiddenSource{state.SourcePresent, time.Now().Add(hiddenPresentFor)}
	}
	b.hidden.Store(path, found)
	return found.answer, nil
}
