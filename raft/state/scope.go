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
