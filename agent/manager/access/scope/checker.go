package scope

import (
	"fmt"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// The ends of messages.
const (
	needsAdmin = "needs an admin"
	notYours   = "does not belong to your stacks, so it needs an admin"
	taken      = "is taken outside your stacks: choose another"
)

// use is one thing that a service's spec asks for.
type use struct {
	// key and item are as in api.Denial.
	key, item string
	// what names the use in messages, and why says why a deployer cannot add it. why is empty if any deployer may.
	what, why string
	// id is equal for uses that give the same access. A deployer may keep a use whose id the stack already has; never a
	// use with an empty id.
	id string
	// shared is set if any service of a stack may add the use once one of its services has it.
	shared bool
	// leadsOut is set if it gives access to a node or to another stack.
	leadsOut bool
}

// privilege returns a use that only an admin can give a service, and that leads out of its stack.
func privilege(key, item, what string, value any) use {
	return use{key: key, item: item, what: what, why: needsAdmin, id: identity(key, what, value), leadsOut: true}
}

// Checker checks specs against one state of the swarm. It is not safe for concurrent use.
type Checker struct {
	v     state.View
	scope *state.Scope
	// engines returns the volumes of all nodes. It is called only for a name that has no recorded owner.
	engines func() []api.SwarmVolume
	// own are the specs of the services in the scope. ours lists what they use, and others what all other services use.
	own          []*swarm.ServiceSpec
	ours, others *references
	// othersSites is readOthersSites, which runs only once.
	othersSites func() []sitespec.Site
	// planned holds the new networks, secrets and configs that were checked separately, so services may refer to them.
	planned map[reference]bool
	// owners caches, for ownerOf, the stack that owns each name. Its keys have no Stack.
	owners map[state.Owner]string
}

// NewChecker returns a checker for a deployer. v is the whole swarm. engines may be nil if only Exits is called.
func NewChecker(v state.View, scope *state.Scope, engines func() []api.SwarmVolume) *Checker {
	return newChecker(v, scope, engines, ClaimedSpecs(v))
}

func newChecker(v state.View, scope *state.Scope, engines func() []api.SwarmVolume,
	specs []*swarm.ServiceSpec) *Checker {
	if engines == nil {
		engines = func() []api.SwarmVolume { return nil }
	}
	c := &Checker{v: v, scope: scope, engines: engines, planned: map[reference]bool{}}
	c.othersSites = sync.OnceValue(c.readOthersSites)
	var others []*swarm.ServiceSpec
	for _, spec := range specs {
		if c.owns(spec.Labels) {
			c.own = append(c.own, spec)
		} else {
			others = append(others, spec)
		}
	}
	c.ours, c.others = referencesOf(v, c.own...), referencesOf(v, others...)
	for _, s := range v.Services() {
		if !s.PendingDelete && !c.owns(s.Spec.Labels) {
			c.others.addPorts(s.Endpoint.Ports)
		}
	}
	return c
}

// ClaimedSpecs returns the specs that services have, or can get without a further request: by the rollback of an
// update, or by a deploy that the leader has accepted.
func ClaimedSpecs(v state.View) (all []*swarm.ServiceSpec) {
	for _, s := range v.Services() {
		if s.PendingDelete {
			continue
		}
		all = append(all, &s.Spec)
		if s.PreviousSpec != nil && isUpdating(s) {
			all = append(all, s.PreviousSpec)
		}
	}
	for _, d := range v.Deploys("") {
		if !d.Unfinished() {
			continue
		}
		for i := range d.Services {
			all = append(all, &d.Services[i].Spec)
		}
		for _, c := range d.Run.Changes {
			if c.Before != nil {
				all = append(all, c.Before)
			}
		}
	}
	return all
}

func isUpdating(s *state.Service) bool {
	u := s.UpdateStatus
	return u != nil && (u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStatePaused)
}

// owns reports whether an object with these labels is in the scope.
func (c *Checker) owns(labels map[string]string) bool {
	return c.scope.HasStack(labels[state.LabelStack])
}

// uses lists everything that a spec asks for.
func (c *Checker) uses(s *swarm.ServiceSpec) []use {
	all := slices.Concat(fieldUses(s), labelUses(s), c.networkUses(s), c.portUses(s), c.siteUses(s), c.offSiteUses(s))
	all = append(all, c.machineUses(s)...)
	if container := s.TaskTemplate.ContainerSpec; container != nil {
		all = slices.Concat(all, kernelUses(container), c.mountUses(s), c.contentUses(s))
	}
	return all
}

// Service returns everything in a service's spec that the deployer may not use. The caller must check the images.
func (c *Checker) Service(s *swarm.ServiceSpec) (denials []api.Denial) {
	deny := func(key, item, message string) {
		d := api.Denial{Kind: state.KindService, Name: s.Name, Key: key, Item: item, Message: message}
		if !slices.Contains(denials, d) {
			denials = append(denials, d)
		}
	}
	if why := c.checkStack(s.Labels); why != "" {
		deny("deploy.labels", state.LabelStack, why)
		return denials
	}
	if why := c.checkServiceName(s); why != "" {
		deny("", "", "the name "+why)
	}
	var given map[string]bool
	ports := 0
	for _, u := range c.uses(s) {
		if u.why == "" {
			continue
		}
		if given == nil {
			given = c.given(s)
		}
		if u.id != "" && given[u.id] {
			continue
		}
		if u.key == "ports" {
			ports++
			if ports > maxDeniedPorts {
				continue
			}
		}
		deny(u.key, u.item, reason.Clip(u.what, 200)+" "+u.why)
	}
	return denials
}

// given returns the IDs of the uses that a service may keep, because it or its stack has them now. Only the present
// specs count: with earlier ones, a rollback would bring back what an admin has taken away.
func (c *Checker) given(s *swarm.ServiceSpec) map[string]bool {
	ids := map[string]bool{}
	for _, have := range c.v.Services() {
		if have.PendingDelete || stackOf(&have.Spec) != stackOf(s) {
			continue
		}
		for _, u := range c.uses(&have.Spec) {
			if u.shared || have.Spec.Name == s.Name {
				ids[u.id] = true
			}
		}
	}
	return ids
}

// Exits describes, for an admin, everything by which the stacks of the scope reach a node or another stack.
func (c *Checker) Exits() (exits []string) {
	for _, s := range c.own {
		for _, u := range c.uses(s) {
			if u.leadsOut {
				exits = append(exits, fmt.Sprintf("service %s has %s", s.Name, reason.Clip(u.what, 200)))
			}
		}
	}
	exits = slices.Concat(exits, c.lentObjects(), c.coveredSites())
	slices.Sort(exits)
	return slices.Compact(exits)
}

// MountsNodePath reports whether a service of the scope's stacks has a bind mount.
func (c *Checker) MountsNodePath() bool {
	isBind := func(m mount.Mount) bool { return m.Type == mount.TypeBind && !api.ReadsTimeZone(m) }
	return slices.ContainsFunc(c.own, func(s *swarm.ServiceSpec) bool {
		container := s.TaskTemplate.ContainerSpec
		return container != nil && slices.ContainsFunc(container.Mounts, isBind)
	})
}

// Warnings tells an admin how a new or changed service lets deployers reach beyond their stacks. v has the service's
// earlier spec.
func Warnings(v state.View, s *swarm.ServiceSpec) (warnings []string) {
	users := deployers(v)
	if len(users) == 0 {
		return nil
	}
	specs := []*swarm.ServiceSpec{}
	for _, have := range v.Services() {
		if !have.PendingDelete {
			specs = append(specs, &have.Spec)
		}
	}
	for _, p := range users {
		before := newChecker(v, p.Scope, nil, specs).Exits()
		after := newChecker(v, p.Scope, nil, append(slices.Clip(specs), s))
		for _, exit := range append(after.Exits(), after.reachedByAuthURL(s)...) {
			if !slices.Contains(before, exit) {
				warnings = append(warnings, fmt.Sprintf("warning: deployer %s can now reach beyond its stacks: %s",
					p.Name, exit))
			}
		}
	}
	return warnings
}

// deployers returns the users who have a scope.
func deployers(v state.View) (users []state.User) {
	for _, p := range pointer.Value(v.Access()).Users {
		if p.Scope != nil {
			users = append(users, p)
		}
	}
	return users
}

func stackOf(s *swarm.ServiceSpec) string { return s.Labels[state.LabelStack] }
