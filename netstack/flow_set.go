package netstack

import (
	"maps"
	"slices"
	"sync"
)

// flowSet tracks the open connections and flows of one kind by a key that they depend on, such as a backend or a task,
// so that they can be ended when the key goes away. Safe for concurrent use.
type flowSet[K comparable] struct {
	mu    sync.Mutex
	ended bool
	byKey map[K]map[*flowEntry]struct{}
}

type flowEntry struct {
	cut, drain func()
	draining   bool
}

// add registers a flow. cut ends it at once; any goroutine may call it, also more than once, and it must not block.
// When the flow's key goes away, drain is called instead, once, because there may still be data to deliver. If add
// returns false, the set is closed, and the caller must end the flow. Otherwise the caller calls remove when the flow
// has ended.
func (s *flowSet[K]) add(key K, cut, drain func()) (remove func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil, false
	}
	if s.byKey == nil {
		s.byKey = make(map[K]map[*flowEntry]struct{})
	}
	if s.byKey[key] == nil {
		s.byKey[key] = make(map[*flowEntry]struct{})
	}
	e := &flowEntry{cut: cut, drain: drain}
	s.byKey[key][e] = struct{}{}
	return func() { s.remove(key, e) }, true
}

func (s *flowSet[K]) remove(key K, e *flowEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byKey[key], e)
	if len(s.byKey[key]) == 0 {
		delete(s.byKey, key)
	}
}

// retain drains the flows for whose key keep returns false.
func (s *flowSet[K]) retain(keep func(K) bool) {
	var gone []*flowEntry
	s.mu.Lock()
	for key, entries := range s.byKey {
		if keep(key) {
			continue
		}
		for e := range entries {
			if !e.draining {
				e.draining = true
				gone = append(gone, e)
			}
		}
	}
	s.mu.Unlock()
	for _, e := range gone {
		e.drain()
	}
}

// cutIf cuts the flows for whose key unwanted returns true. unwanted may block.
func (s *flowSet[K]) cutIf(unwanted func(K) bool) {
	s.mu.Lock()
	keys := slices.Collect(maps.Keys(s.byKey))
	s.mu.Unlock()
	for _, key := range keys {
		if !unwanted(key) {
			continue
		}
		s.mu.Lock()
		entries := slices.Collect(maps.Keys(s.byKey[key]))
		s.mu.Unlock()
		for _, e := range entries {
			e.cut()
		}
	}
}

// close cuts all flows. No more can be added.
func (s *flowSet[K]) close() {
	var all []*flowEntry
	s.mu.Lock()
	s.ended = true
	for _, entries := range s.byKey {
		for e := range entries {
			all = append(all, e)
		}
	}
	s.mu.Unlock()
	for _, e := range all {
		e.cut()
	}
}
