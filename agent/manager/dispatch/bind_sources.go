package dispatch

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/state"
)

// watchedSources tracks the host paths that services bind-mount (state.WatchedSources). The leader sends them to all
// nodes, and each node reports which of them exist on its machine. Only term.observe changes it.
type watchedSources struct {
	byService map[string][]string
	// all is sorted, and is replaced only if it changes. It is nil until the store has been read.
	all atomic.Pointer[[]string]
}

// start reads all services.
func (w *watchedSources) start(v state.View) {
	w.byService = map[string][]string{}
	for _, s := range v.Services() {
		w.read(v, s.ID)
	}
	w.publish()
}

// apply follows commits, and reports whether the paths have changed.
func (w *watchedSources) apply(commits []state.Commit) bool {
	changed := false
	for _, c := range commits {
		for _, change := range c.Changes {
			if id := serviceOf(change); id != "" && w.read(c.View, id) {
				changed = true
			}
		}
	}
	return changed && w.publish()
}

// serviceOf returns the ID of the service that a change of a service or revision concerns, and otherwise "".
func serviceOf(c state.Change) string {
	object := c.New
	if object == nil {
		object = c.Old
	}
	switch o := object.(type) {
	case *state.Service:
		return o.ID
	case *state.Revision:
		return o.ServiceID
	}
	return ""
}

// read reads the paths of one service, and reports whether they have changed.
func (w *watchedSources) read(v state.View, serviceID string) bool {
	old, paths := w.byService[serviceID], state.WatchedSources(v, serviceID)
	if len(paths) == 0 {
		delete(w.byService, serviceID)
	} else {
		w.byService[serviceID] = paths
	}
	return !slices.Equal(old, paths)
}

// publish recomputes w.all from the paths of each service, and reports whether it has changed.
func (w *watchedSources) publish() bool {
	all := []string{}
	for _, paths := range w.byService {
		all = append(all, paths...)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	if old := w.all.Load(); old != nil && slices.Equal(*old, all) {
		return false
	}
	w.all.Store(&all)
	return true
}

// sendWatched tells the node which paths to look for, unless it knows them.
func (s *session) sendWatched() error {
	paths := s.term.watched.all.Load()
	if paths == nil || paths == s.sentWatched {
		return nil
	}
	s.sentWatched = paths
	return s.send(downMessage{Watch: paths})
}

// mergeSources returns what to store of a node's answers. Only the watched paths count, which bounds what a node can
// add to the store. A node that has restarted keeps its stored answers until it has looked again.
func mergeSources(stored, reported map[string]state.BindSource, watched *[]string) map[string]state.BindSource {
	if watched == nil {
		return stored
	}
	merged := map[string]state.BindSource{}
	for _, path := range *watched {
		switch answer := reported[path]; {
		case answer == state.SourcePresent, answer == state.SourceMissing, answer == state.SourceDoubtful:
			merged[path] = answer
		case stored[path] != "":
			merged[path] = stored[path]
		}
	}
	if maps.Equal(merged, stored) {
		return stored
	}
	if len(merged) == 0 {
		return nil
	}
	return merged
}
