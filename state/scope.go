package state

import (
	"slices"
	"strings"
)

// Scope is the part of the swarm that a deployer may use.
type Scope struct {
	// Stacks has names of stacks, and patterns: the beginning of a name, followed by "*".
	Stacks []string `json:"Stacks"`
	// Domains are the hosts that the sites of these stacks may use.
	Domains []string `json:"Domains,omitempty"`
	// Confinement limits the tasks of these stacks, whoever deploys them.
	Confinement Confinement `json:"Confinement,omitzero"`
	// RemoveVolumes allows removing a stack's volumes with the stack.
	RemoveVolumes bool `json:"RemoveVolumes,omitempty"`
}

// Owner records the stack to which a name belongs, for what nodes keep under that name after the stack is removed.
type Owner struct {
	// Kind is KindVolume for a named volume on any node, or KindService for the unnamed volumes of a service.
	Kind  Kind   `json:"Kind"`
	Name  string `json:"Name"`
	Stack string `json:"Stack"`
}

// With returns a view at the index of v that has only the given objects. They come from v, or are reduced copies of
// objects in v, so their keys and names are unique.
func (v View) With(objects []Object) View {
	e := newEdition()
	for _, o := range objects {
		e.table(o.Kind()).insert(o)
		_ = e.takeClaims(o) // the store has accepted them
	}
	return View{at: e, index: v.index}
}

// HasStack reports whether a stack is in the scope. Objects outside of stacks have the name "", which never is.
func (s *Scope) HasStack(name string) bool {
	if s == nil || name == "" {
		return false
	}
	return slices.ContainsFunc(s.Stacks, func(pattern string) bool {
		if prefix, isPattern := strings.CutSuffix(pattern, "*"); isPattern {
			return strings.HasPrefix(name, prefix)
		}
		return name == pattern
	})
}
