package sched

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	gounits "github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A node's generic resources are numbers (GPU=4) or names (GPU=UUID1, GPU=UUID2). A service requests numbers. Kinds are
// compared in lower case.

// genericNeed is how much of a kind a task reserves.
type genericNeed struct {
	kind    string // lower case
	spelled string // as the service writes it
	amount  int64
}

// genericNeeds returns the sums of a list of resources by kind, ordered by kind. A named resource counts as one.
func genericNeeds(list []swarm.GenericResource) []genericNeed {
	var needs []genericNeed
	for _, g := range list {
		kind, amount, _ := genericParts(g)
		if amount <= 0 {
			continue
		}
		lower := strings.ToLower(kind)
		if i := slices.IndexFunc(needs, func(n genericNeed) bool { return n.kind == lower }); i >= 0 {
			needs[i].amount += min(amount, math.MaxInt64-needs[i].amount)
		} else {
			needs = append(needs, genericNeed{lower, kind, amount})
		}
	}
	slices.SortFunc(needs, func(a, b genericNeed) int { return cmp.Compare(a.kind, b.kind) })
	return needs
}

// genericParts returns a resource's kind as written, its amount, and its name if it has one.
func genericParts(g swarm.GenericResource) (kind string, amount int64, name string) {
	switch {
	case g.DiscreteResourceSpec != nil:
		return g.DiscreteResourceSpec.Kind, g.DiscreteResourceSpec.Value, ""
	case g.NamedResourceSpec != nil:
		return g.NamedResourceSpec.Kind, 1, g.NamedResourceSpec.Value
	}
	return "", 0, ""
}

// genericStock has, by kind, a node's resources and what its tasks use.
type genericStock map[string]*genericKind

type genericKind struct {
	spelled  string // as the node writes the kind
	discrete int64
	named    []string // in the node's order
	used     int64    // by tasks that have not ended, including named ones
	users    map[string]int
}

func (s *genericStock) kind(kind string) *genericKind {
	if *s == nil {
		*s = genericStock{}
	}
	k := (*s)[kind]
	if k == nil {
		k = &genericKind{spelled: kind}
		(*s)[kind] = k
	}
	return k
}

// offer replaces the node's resources. Used ones stay in use, even if the node no longer has them.
func (s *genericStock) offer(list []swarm.GenericResource) {
	for _, k := range *s {
		k.discrete, k.named = 0, nil
	}
	for _, g := range list {
		kind, amount, name := genericParts(g)
		if kind == "" {
			continue
		}
		k := s.kind(strings.ToLower(kind))
		k.spelled = kind
		if name == "" {
			k.discrete += max(amount, 0)
		} else if !slices.Contains(k.named, name) {
			k.named = append(k.named, name)
		}
	}
}

// use adds (by 1) or subtracts (by -1) the resources of a task. A stored task may lack the generic resources that
// its revision reserves, and those count as used then.
func (s *genericStock) use(t *state.Task, r *revisionInfo, by int) {
	if len(t.GenericResources) == 0 && r != nil {
		for _, need := range r.generic {
			s.kind(need.kind).used += int64(by) * need.amount
		}
	}
	for _, g := range t.GenericResources {
		kind, amount, name := genericParts(g)
		k := s.kind(strings.ToLower(kind))
		k.used += int64(by) * amount
		if name == "" {
			continue
		}
		if k.users == nil {
			k.users = map[string]int{}
		}
		k.users[name] += by
		if k.users[name] == 0 {
			delete(k.users, name)
		}
	}
}

// free returns how much of a kind is left, without names in use. It is never more than the node has, even if tasks
// still use resources that the node had before.
func (s genericStock) free(kind string) int64 {
	k := s[kind]
	if k == nil {
		return 0
	}
	left := k.discrete
	for _, name := range k.named {
		if k.users[name] == 0 {
			left++
		}
	}
	return max(0, min(left, k.total()-k.used))
}

func (k *genericKind) total() int64 { return k.discrete + int64(len(k.named)) }

// take chooses specific resources for a task that fits: names first, in the node's order.
func (s genericStock) take(needs []genericNeed) []swarm.GenericResource {
	var out []swarm.GenericResource
	for _, need := range needs {
		k, left := s[need.kind], need.amount
		for _, name := range k.named {
			if left > 0 && k.users[name] == 0 {
				out = append(out, swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: k.spelled,
					Value: name}})
				left--
			}
		}
		if left > 0 {
			discrete := &swarm.DiscreteGenericResource{Kind: k.spelled, Value: left}
			out = append(out, swarm.GenericResource{DiscreteResourceSpec: discrete})
		}
	}
	return out
}

// whyNoResources returns the resources of which a node has too little.
func whyNoResources(j *filterRun, n *nodeInfo) reason.Message {
	has := n.node.Description.Resources
	var lacks []reason.Message
	if j.r.cpu > 0 && j.r.cpu > has.NanoCPUs-n.cpu {
		lacks = append(lacks, reason.Sprintf("needs %s, %s of %s are free", cpuCount(j.r.cpu),
			cpus(max(0, has.NanoCPUs-n.cpu)), cpus(has.NanoCPUs)))
	}
	if j.r.memory > 0 && j.r.memory > has.MemoryBytes-n.memory {
		lacks = append(lacks, reason.Sprintf("needs %s of memory, %s of %s are free", memory(j.r.memory),
			memory(max(0, has.MemoryBytes-n.memory)), memory(has.MemoryBytes)))
	}
	for _, g := range j.r.generic {
		free := n.generic.free(g.kind)
		if free >= g.amount {
			continue
		}
		if k := n.generic[g.kind]; k != nil && k.total() > 0 {
			lacks = append(lacks, reason.Sprintf("needs %d %s, %d of %d are free", g.amount, reason.Private(k.spelled),
				free, k.total()))
		} else {
			lacks = append(lacks, reason.Sprintf("needs %d %s, has none", g.amount, reason.Private(g.spelled)))
		}
	}
	return reason.Join(lacks, "; ")
}

func cpuCount(nano int64) string {
	if nano == 1e9 {
		return "1 CPU"
	}
	return cpus(nano) + " CPUs"
}

func cpus(nano int64) string { return fmt.Sprintf("%.4g", float64(nano)/1e9) }

func memory(n int64) string { return gounits.BytesSize(float64(n)) }

// holds reports whether the node still has the resources that were assigned to a task, in addition to those used by
// others.
func (s genericStock) holds(t *state.Task, r *revisionInfo) bool {
	if len(t.GenericResources) == 0 {
		return !slices.ContainsFunc(r.generic, func(g genericNeed) bool { return s.free(g.kind) < g.amount })
	}
	for _, g := range genericNeeds(t.GenericResources) {
		if s.free(g.kind) < g.amount {
			return false
		}
	}
	for _, g := range t.GenericResources {
		if n := g.NamedResourceSpec; n != nil && !slices.Contains(s[strings.ToLower(n.Kind)].named, n.Value) {
			return false
		}
	}
	return true
}
