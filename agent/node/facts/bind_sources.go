package facts

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

// sourcesEvery is how often a node looks at the sources of bind mounts again.
const sourcesEvery = 5 * time.Second

// WatchSources sets the bind mount sources that the leader asks about. The node reports whether each path exists.
func (f *Facts) WatchSources(paths []string) {
	f.mu.Lock()
	f.sources = paths
	maps.DeleteFunc(f.current.BindSources, func(path string, _ state.BindSource) bool {
		return !slices.Contains(paths, path)
	})
	f.mu.Unlock()
	wakeup.Send(f.newSources)
}

// followSources runs one watcher for each path, so that a file system that hangs delays no other answer.
func (f *Facts) followSources(ctx context.Context) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	stops := map[string]context.CancelFunc{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.newSources:
		}
		f.mu.Lock()
		paths := f.sources
		f.mu.Unlock()
		for path, stop := range stops {
			if !slices.Contains(paths, path) {
				stop()
				delete(stops, path)
			}
		}
		for _, path := range paths {
			if stops[path] == nil {
				watch, stop := context.WithCancel(ctx)
				stops[path] = stop
				watchers.Go(func() { f.watchSource(watch, path) })
			}
		}
	}
}

// watchSource looks at a path until ctx ends. If the engine cannot answer, the last answer stays.
func (f *Facts) watchSource(ctx context.Context, path string) {
	for failing := false; ; {
		answer, err := f.Engine.BindSource(ctx, path)
		if ctx.Err() != nil {
			return
		}
		if err == nil && f.setSource(path, answer) {
			f.Changed()
		}
		if err != nil && !failing {
			f.Settings.Logger.Warn("look for the source of a bind mount", "path", path, "err", err)
		}
		failing = err != nil
		if ctxtime.Sleep(ctx, ctxtime.UntilAligned(sourcesEvery)) != nil {
			return
		}
	}
}

// setSource records the answer for a path that is still watched, and reports whether it is new.
func (f *Facts) setSource(path string, answer state.BindSource) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current.BindSources[path] == answer || !slices.Contains(f.sources, path) {
		return false
	}
	if f.current.BindSources == nil {
		f.current.BindSources = map[string]state.BindSource{}
	}
	f.current.BindSources[path] = answer
	wakeup.Send(f.newPaths)
	return true
}
