package facts

import (
	"context"
	"maps"
	"math/bits"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
)

const (
	// A node looks at a path again after firstMeasure, and then after twice as long each time, up to lastMeasure: new
	// data grows fastest. It never spends more than one part in measureShare of its time on a path.
	firstMeasure, lastMeasure = 5 * time.Second, time.Hour
	measureShare              = 200
	// sizeStep is the smallest difference between two sizes that a node reports.
	sizeStep = 16 << 20
	// maxPath is the longest path that the leader accepts in a report.
	maxPath = 512
)

// pathWatch says how a path is watched. A change starts a new watcher.
type pathWatch struct {
	// needsSize is set if the path's size decides whether the backup includes it.
	needsSize bool
	// inProject is set for a project's path, which is backed up even from a network file system.
	inProject bool
	// source is what the node last found for a bind mount there, and epoch is the set's epoch. Both change when
	// the path is created, removed or restored.
	source state.BindSource
	epoch  uint64
}

// Assign takes the assignments, whose tasks and sets say which paths of the machine the node reports.
func (f *Facts) Assign(a state.Assignments) {
	f.mu.Lock()
	f.tasks, f.sets = a.Tasks, a.VolumeSets
	f.mu.Unlock()
	wakeup.Send(f.newPaths)
}

// wantedPaths returns the paths of the machine that hold data of the node's tasks or sets.
func (f *Facts) wantedPaths() map[string]pathWatch {
	f.mu.Lock()
	tasks, sets, created := f.tasks, f.sets, f.current.Paths
	node, sources := f.current.Description, maps.Clone(f.current.BindSources)
	f.mu.Unlock()

	wanted := map[string]pathWatch{}
	for _, t := range tasks {
		if len(state.Binds(t.Spec.ContainerSpec)) == 0 {
			continue
		}

		spec := &swarm.ServiceSpec{TaskTemplate: t.Spec}
		spec.Name, spec.Labels = t.Task.ServiceName, t.ServiceLabels
		for _, d := range state.DataOf(spec, created) {
			if d.Path == "" || d.Kind == state.DataShared {
				continue
			}
			path := t.ExpandPath(d.Path, node)
			wanted[path] = pathWatch{
				needsSize: wanted[path].needsSize || d.Backup(spec.Labels) == state.BackupIfItFits,
				inProject: wanted[path].inProject || d.Kind == state.DataProject,
				source:    sources[path],
			}
		}
	}

	for _, s := range sets {
		for _, path := range s.Paths {
			if w, isMounted := wanted[path]; isMounted && s.Open() {
				w.epoch = s.Epoch
				wanted[path] = w
			}
		}
	}

	maps.DeleteFunc(wanted, func(path string, _ pathWatch) bool {
		return len(path) > maxPath || strings.ContainsFunc(path, unicode.IsControl)
	})
	return wanted
}

// followPaths runs one watcher for each path, so that a file system that hangs delays no other answer.
func (f *Facts) followPaths(ctx context.Context) {
	if f.Measure == nil {
		return
	}
	select {
	case <-ctx.Done():
		return
	case <-f.looked: // templates need the node's description
	}

	var watchers sync.WaitGroup
	defer watchers.Wait()
	watched, stops := map[string]pathWatch{}, map[string]context.CancelFunc{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.newPaths:
		}

		wanted := f.wantedPaths()
		for path, stop := range stops {
			if w, ok := wanted[path]; !ok || w != watched[path] {
				stop()
				delete(stops, path)
			}
		}
		f.forgetPaths(wanted)

		for path, w := range wanted {
			if stops[path] == nil {
				watch, stop := context.WithCancel(ctx)
				stops[path] = stop
				watchers.Go(func() { f.watchPath(watch, path, w) })
			}
		}
		watched = wanted
	}
}

// forgetPaths drops the other paths from the report. The leader keeps them for as long as a service mounts them.
func (f *Facts) forgetPaths(wanted map[string]pathWatch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current.MachinePaths = slices.DeleteFunc(slices.Clone(f.current.MachinePaths), func(p state.MachinePath) bool {
		_, ok := wanted[p.Path]
		return !ok
	})
}

// watchPath measures a path until ctx ends.
func (f *Facts) watchPath(ctx context.Context, path string, w pathWatch) {
	backoff := ctxtime.Backoff{First: firstMeasure, Max: lastMeasure}
	for wait := backoff.First; ; wait = backoff.Next(wait) {
		began := time.Now()
		found := f.measure(ctx, path, w)
		if f.setPath(ctx, found) {
			f.Changed()
		}

		if found.Err != "" { // the user is told of it, and should soon see the effect of a remedy
			wait = firstMeasure
		}
		if ctxtime.Sleep(ctx, max(wait, min(measureShare*time.Since(began), 24*time.Hour))) != nil {
			return
		}
	}
}

// measure looks at a path once.
func (f *Facts) measure(ctx context.Context, path string, w pathWatch) state.MachinePath {
	if info, err := os.Stat(path); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		return state.MachinePath{Path: path, Special: true}
	}

	isShared := !w.inProject && filesystem.OnNetwork(path)

	var limit int64
	if w.needsSize && !isShared {
		limit = max(freeSpace("", f.Settings.DataDir).Snapshots, 1)
	}

	size, err := f.Measure(ctx, path, limit)
	if err != nil {
		return state.MachinePath{Path: path, Err: err.Error()}
	}
	return state.MachinePath{Path: path, Size: roundSize(size), Counted: limit > 0, Shared: isShared}
}

// forLevel returns the paths with only the fields that a swarm of this level stores.
func forLevel(paths []state.MachinePath, level int) []state.MachinePath {
	if feature.AllPaths.At(level) {
		return paths
	}

	paths = slices.DeleteFunc(slices.Clone(paths), func(p state.MachinePath) bool { return p.Special })
	for i, p := range paths {
		paths[i] = state.MachinePath{Path: p.Path, Size: p.Size, Err: p.Err}
	}
	return paths
}

// roundSize rounds a size up to four binary digits, and to a multiple of sizeStep.
func roundSize(size int64) int64 {
	step := max(int64(1)<<max(bits.Len64(uint64(size))-4, 0), sizeStep)
	return (size + step - 1) / step * step
}

// setPath records what a watcher has found, unless it was stopped. It reports whether that is worth a commit.
func (f *Facts) setPath(ctx context.Context, found state.MachinePath) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil {
		return false
	}

	all := slices.Clone(f.current.MachinePaths) // the session may be reading the list
	i, isKnown := slices.BinarySearchFunc(all, found.Path,
		func(p state.MachinePath, path string) int { return strings.Compare(p.Path, path) })
	switch {
	case !isKnown && len(all) >= state.MaxVolumes:
		return false
	case !isKnown:
		all = slices.Insert(all, i, found)
	case standsFor(all[i], found):
		return false
	default:
		all[i] = found
	}

	f.current.MachinePaths = all
	return true
}

// standsFor reports whether what the node has reported about a path is still good enough.
func standsFor(reported, found state.MachinePath) bool {
	if isAbout(found.Size, reported.Size) {
		found.Size = reported.Size
	}
	return found == reported
}

// isAbout reports whether a reported size still stands for a new one. It has to shrink by a quarter, so that files
// which come and go cause no commits.
func isAbout(size, reported int64) bool {
	return size <= reported && reported-size <= max(reported/4, sizeStep)
}
