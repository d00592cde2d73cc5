package control

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Objects are found as in Docker: by full ID, then by name, then by a prefix of the ID.

// isComposeName reports whether a word is the name of a stack, or of a service within its stack. Such a word is never
// the prefix of a service's or task's ID, or `db` could reach whatever has an ID that happens to begin with it.
func isComposeName(v state.View, term string) bool {
	return slices.ContainsFunc(v.Services(), func(s *state.Service) bool {
		stack := s.Spec.Labels[state.LabelStack]
		return stack != "" && visibleService(s) && (stack == term || s.Spec.Name == stack+"_"+term)
	})
}

// unlessComposeName returns the objects that were found by the prefix of their IDs, if term is meant as one.
func unlessComposeName[T state.Object](v state.View, term string, found []T) []T {
	if len(found) > 0 && isComposeName(v, term) {
		return nil
	}
	return found
}

// unique returns the only match, or the error if there is none or more than one.
func unique[T state.Object](kind, term string, found []T) (T, error) {
	var none T
	switch len(found) {
	case 0:
		return none, apierr.Missing(kind, term)
	case 1:
		return found[0], nil
	}
	ids := make([]string, 0, maxNamed)
	for _, o := range found[:min(len(found), maxNamed)] {
		ids = append(ids, o.Key())
	}
	if len(found) > maxNamed {
		ids = append(ids, "…")
	}
	return none, apierr.Invalid("%w", reason.Errorf("%s %s is ambiguous (%d matches found): %s", kind, term,
		len(found), strings.Join(ids, ", ")))
}

// maxNamed limits the matches that an error names.
const maxNamed = 5

// byPrefix lists the visible objects of a kind whose ID starts with term.
func byPrefix[T state.Object](v state.View, k state.Kind, term string, visible func(T) bool) []T {
	if term == "" {
		return nil
	}
	var out []T
	for _, o := range v.ByIDPrefix(k, term, 0) {
		if t := o.(T); visible(t) {
			out = append(out, t)
		}
	}
	return out
}

func visibleService(s *state.Service) bool { return !s.PendingDelete }

func visibleNetwork(n *state.Network) bool { return !n.PendingDelete }

func all[T any](T) bool { return true }

// FindService finds a service that is not being removed.
func FindService(v state.View, term string) (*state.Service, error) {
	if s := v.Service(term); s != nil && visibleService(s) {
		return s, nil
	}
	if s := v.ServiceByName(term); s != nil && s.Spec.Name == term {
		return s, nil
	}
	return unique("service", term, unlessComposeName(v, term, byPrefix(v, state.KindService, term, visibleService)))
}

// FindNode finds a node; its name is its host name.
func FindNode(v state.View, term string) (*state.Node, error) {
	if n := v.Node(term); n != nil {
		return n, nil
	}
	named := nodesNamed(v, term)
	if len(named) == 0 {
		named = byPrefix(v, state.KindNode, term, all[*state.Node])
	}
	return unique("node", term, named)
}

// FindWorkingNode is FindNode for requests that a node cannot serve while it is down. Of several nodes with one name,
// such as a lost machine and its replacement, it chooses the only one that is not down.
func FindWorkingNode(v state.View, term string) (*state.Node, error) {
	isDown := func(n *state.Node) bool { return n.Status.State == swarm.NodeStateDown }
	working := slices.DeleteFunc(nodesNamed(v, term), isDown)
	if len(working) == 1 && v.Node(term) == nil {
		return working[0], nil
	}
	return FindNode(v, term)
}

func nodesNamed(v state.View, name string) (named []*state.Node) {
	for _, n := range v.Nodes() {
		if name != "" && n.Description.Hostname == name {
			named = append(named, n)
		}
	}
	return named
}

// FindTask finds a task.
func FindTask(v state.View, term string) (*state.Task, error) {
	if t := v.Task(term); t != nil {
		return t, nil
	}
	// A task's name ends in its ID.
	if i := strings.LastIndexByte(term, '.'); i >= 0 {
		if t := v.Task(term[i+1:]); t != nil && t.Name() == term {
			return t, nil
		}
	}
	return unique("task", term, unlessComposeName(v, term, byPrefix(v, state.KindTask, term, all[*state.Task])))
}

func findNetwork(v state.View, term string) (*state.Network, error) {
	if n := v.Network(term); n != nil && visibleNetwork(n) {
		return n, nil
	}
	if n := v.NetworkByName(term); n != nil && n.Spec.Name == term {
		return n, nil
	}
	return unique("network", term, byPrefix(v, state.KindNetwork, term, visibleNetwork))
}

// set returns keys in the form that filters.Args.Validate takes.
func set(keys ...string) map[string]bool {
	out := make(map[string]bool, len(keys))
	for _, k := range keys {
		out[k] = true
	}
	return out
}

// matchPrefix reports whether one of the field's values is a prefix of a candidate. Without values, everything matches.
func matchPrefix(f filters.Args, field string, candidates ...string) bool {
	values := f.Get(field)
	if len(values) == 0 {
		return true
	}
	return slices.ContainsFunc(values, func(v string) bool {
		return slices.ContainsFunc(candidates, func(c string) bool { return strings.HasPrefix(c, v) })
	})
}

// matchAny reports whether the field has the value. Without values, everything matches.
func matchAny(f filters.Args, field, value string) bool {
	values := f.Get(field)
	return len(values) == 0 || slices.Contains(values, value)
}

// matchLabels reports whether the labels have every "key" or "key=value" of the field. An empty value matches any, as
// in Swarm.
func matchLabels(f filters.Args, field string, labels map[string]string) bool {
	for _, kv := range f.Get(field) {
		k, want, _ := strings.Cut(kv, "=")
		have, ok := labels[k]
		matches := ok && (want == "" || want == have)
		if !matches {
			return false
		}
	}
	return true
}
