package deploy

import (
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// beforeHooks returns the services that are deployed before the hooks have succeeded, in order, and the names of those
// among them that have hooks. A rollback runs no hooks.
func (p *planner) beforeHooks() (first []*listed, hooks []string) {
	var migrating []*listed
	for _, s := range p.listed {
		if p.d.Restores == 0 && s.hooked() {
			migrating = append(migrating, s)
			hooks = append(hooks, s.Name)
		}
	}
	seen := map[*listed]bool{}
	var visit func(s *listed)
	visit = func(s *listed) {
		if seen[s] {
			return
		}
		seen[s] = true
		for _, o := range p.listed {
			if o.precedes(s) {
				visit(o)
			}
		}
		first = append(first, s)
	}
	// Compose starts all services at once, so files often lack the depends_on that a first migration needs.
	if slices.ContainsFunc(migrating, func(s *listed) bool { return s.have.isDown() }) {
		for _, s := range p.listed {
			if s.have.isDown() && p.supports(s, migrating) {
				visit(s)
			}
		}
	}
	for _, s := range migrating {
		visit(s)
	}
	// Services that follow no hook go first, then new services with hooks, then existing services with hooks. A service
	// never moves ahead of another that must precede it.
	rank := map[*listed]int{}
	for i, s := range first {
		switch {
		case s.hooked() && s.have.neverRan():
			rank[s] = 1
		case s.hooked():
			rank[s] = 2
		}
		for _, o := range first[:i] {
			if o.precedes(s) {
				rank[s] = max(rank[s], rank[o])
			}
		}
	}
	slices.SortStableFunc(first, func(a, b *listed) int { return rank[a] - rank[b] })
	return first, hooks
}

// precedes reports whether other depends on s, or takes a published port from it.
func (s *listed) precedes(other *listed) bool {
	depends := slices.ContainsFunc(other.After, func(c state.Condition) bool { return c.Service == s.Name })
	takesPort := s.have != nil && sharesPort(&s.have.Spec, other.spec)
	return depends || takesPort
}

// supports reports whether the hooks of the migrating services may need s, as they need a database. Neither s nor its
// dependencies may run the application's code, which may rely on the migration, unless a migrating service mentions
// them by name.
func (p *planner) supports(s *listed, migrating []*listed) bool {
	if s.hooked() || state.ModeOf(s.spec.Mode).Job() {
		return false
	}
	sharesImage := slices.ContainsFunc(migrating, func(h *listed) bool { return h.repository() == s.repository() })
	isApplication := s.Built || sharesImage
	isMentioned := slices.ContainsFunc(migrating, func(h *listed) bool { return mentions(h.spec, s.spec, p.d.Stack) })
	if isApplication && !isMentioned {
		return false
	}
	return !slices.ContainsFunc(s.After, func(c state.Condition) bool {
		return !p.supports(p.byName[c.Service], migrating)
	})
}

// hostName matches what could be the name of a service.
var hostName = lazyregexp.New(`[\w.-]+`)

// mentions reports whether the variables or hooks of a service contain a name of another service, as in PGHOST=db.
func mentions(s, other *swarm.ServiceSpec, stack string) bool {
	names := append(hostName.FindAllString(other.Labels[state.LabelAliases], -1), other.Name,
		strings.TrimPrefix(other.Name, stack+"_"))
	texts := append([]string{s.Labels[state.LabelPreStart]}, s.TaskTemplate.ContainerSpec.Env...)
	return slices.ContainsFunc(hostName.FindAllString(strings.Join(texts, " "), -1),
		func(word string) bool { return slices.Contains(names, word) })
}

// repository returns the name of a service's image, without tag and digest.
func (s *listed) repository() string {
	image := s.spec.TaskTemplate.ContainerSpec.Image
	if named, err := reference.ParseNormalizedNamed(image); err == nil {
		return named.Name()
	}
	return image
}

// sharesPort reports whether two services publish the same port.
func sharesPort(a, b *swarm.ServiceSpec) bool {
	other := portrange.NewIndex(b.EndpointSpec)
	return slices.ContainsFunc(pointer.Value(a.EndpointSpec).Ports, func(p swarm.PortConfig) bool {
		_, both := other.Find(p)
		return both && p.PublishedPort != 0
	})
}
