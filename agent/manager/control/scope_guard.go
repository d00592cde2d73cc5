package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// opGuard checks the ops of a deployer's change, whichever handler has made them. v is the whole swarm.
type opGuard struct {
	*Backend
	v       state.View
	checker *scope.Checker
}

func (b *Backend) newGuard(v state.View) opGuard {
	return opGuard{b, v, scope.NewChecker(v, b.scope, b.engineVolumes)}
}

// guard checks a deployer's ops, and returns them together with the op that records the names its stacks now own. The
// error says why they are refused.
func (b *Backend) guard(v state.View, ops []state.Op) ([]state.Op, error) {
	if len(ops) == 0 {
		return nil, nil
	}
	g := b.newGuard(v)
	var denials []api.Denial
	for _, op := range ops {
		if !g.ownsObject(op, ops) {
			return nil, apierr.Forbidden("this %s is outside your stacks (%s), so changing it needs an admin",
				op.Object.Kind(), strings.Join(b.scope.Stacks, ", "))
		}
		denials = append(denials, g.denials(op)...)
		if rev, isRevision := op.Object.(*state.Revision); isRevision {
			if spec := oneOffSpec(v, rev, ops); spec != nil {
				denials = append(denials, g.serviceDenials(spec)...)
			}
		}
	}
	if len(denials) == 0 {
		denials = g.registryDenials(ops)
	}
	if len(denials) > 0 {
		return nil, denialError(denials)
	}
	for _, op := range ops {
		g.limitRollback(op)
	}
	return recordOwners(v, ops, g.checker.Claims(newSpecs(v, ops)...))
}

// ownsObject reports whether an op is about an object of the scope. The labels of a new object are left to denials.
func (g opGuard) ownsObject(op state.Op, batch []state.Op) bool {
	owns := func(a swarm.Annotations) bool { return g.scope.HasStack(a.Labels[state.LabelStack]) }
	ownsService := func(id string) bool {
		if s := g.v.Service(id); s != nil {
			return owns(s.Spec.Annotations)
		}
		return slices.ContainsFunc(batch, func(other state.Op) bool {
			return other.Object.Kind() == state.KindService && other.Object.Key() == id
		})
	}
	isNew := op.Action == state.Create
	switch o := op.Object.(type) {
	case *state.Service:
		return isNew || ownsService(o.ID)
	case *state.Revision:
		return ownsService(o.ServiceID)
	case *state.Task:
		return ownsService(o.ServiceID)
	case *state.Deploy:
		return g.scope.HasStack(o.Stack) && api.IsStackName(o.Stack)
	case *state.Network:
		return isNew || owns(g.v.Network(o.ID).Spec.Annotations)
	case *state.Secret:
		return isNew || owns(g.v.Secret(o.ID).Spec.Annotations)
	case *state.Config:
		return isNew || owns(g.v.Config(o.ID).Spec.Annotations)
	}
	return false
}

// denials returns everything in an op that a deployer may not do.
func (g opGuard) denials(op state.Op) (all []api.Denial) {
	if content, ok := op.Object.(state.Content); ok && op.Action == state.Delete {
		if name := content.Annotations().Name; g.checker.IsLent(content.Kind(), name) {
			return []api.Denial{{Kind: content.Kind(), Name: name,
				Message: "it is used outside your stacks, so removing it needs an admin"}}
		}
		return nil
	}
	switch o := op.Object.(type) {
	case *state.Network:
		if op.Action == state.Create {
			all = g.checker.Network(&o.Spec)
		}
	case *state.Secret:
		all = g.secretDenials(&o.Spec, g.v.Secret(o.ID))
	case *state.Config:
		all = g.checker.Config(&o.Spec, g.v.Config(o.ID))
	}
	for _, spec := range newSpecs(g.v, []state.Op{op}) {
		all = append(all, g.serviceDenials(spec)...)
	}
	return all
}

func (g opGuard) serviceDenials(spec *swarm.ServiceSpec) []api.Denial {
	all := g.checker.Service(spec)
	if g.scope.HasStack(spec.Labels[state.LabelStack]) {
		all = append(all, about(state.KindService, spec.Name, imageDenials(g.v, g.scope, spec))...)
	}
	return all
}

func (g opGuard) secretDenials(spec *swarm.SecretSpec, old *state.Secret) []api.Denial {
	all := g.checker.Secret(spec, old)
	if g.scope.HasStack(spec.Labels[state.LabelStack]) {
		all = append(all, about(state.KindSecret, spec.Name, filesImageDenials(g.v, g.scope, spec))...)
	}
	return all
}

// about sets the kind and name of the object in each of the denials.
func about(kind state.Kind, name string, denials []api.Denial) []api.Denial {
	for i := range denials {
		denials[i].Kind, denials[i].Name = kind, name
	}
	return denials
}

// limitRollback drops a service's previous spec if the deployer would not be allowed to deploy it. A failing update
// would otherwise roll back to it.
func (g opGuard) limitRollback(op state.Op) {
	s, ok := op.Object.(*state.Service)
	if !ok || !op.SpecChange || s.PreviousSpec == nil {
		return
	}
	if refusals := g.checker.Service(s.PreviousSpec); len(refusals) > 0 {
		s.PreviousSpec, s.PreviousRegistryAuth = nil, ""
	}
}

// newSpecs returns the specs that ops give to services. Those in a new entry of a history count, too, because a deploy
// or an admin's rollback will use them.
func newSpecs(v state.View, ops []state.Op) (specs []*swarm.ServiceSpec) {
	for _, op := range ops {
		switch o := op.Object.(type) {
		case *state.Service:
			if old := v.Service(o.ID); old == nil || !state.SameJSON(old.Spec, o.Spec) {
				specs = append(specs, &o.Spec)
			}
		case *state.Deploy:
			for i := 0; op.Action == state.Create && i < len(o.Services); i++ {
				specs = append(specs, &o.Services[i].Spec)
			}
		}
	}
	return specs
}

// maxDenials limits the lines of an error.
const maxDenials = 100

// denialError has a line for each denial.
func denialError(denials []api.Denial) error {
	var lines []string
	for _, d := range denials[:min(len(denials), maxDenials)] {
		where := fmt.Sprintf("%s %s", d.Kind, reason.Clip(d.Name, 64))
		if d.Key != "" {
			where += ": " + d.Key
		}
		lines = append(lines, where+": "+d.Message)
	}
	return apierr.Forbidden("%s", strings.Join(lines, "\n"))
}

// recordAdminsOwners is the part of guard that an admin's ops need, in a swarm with deployers.
func recordAdminsOwners(v state.View, ops []state.Op) ([]state.Op, error) {
	if !scope.IsActive(v) {
		return ops, nil
	}
	specs := newSpecs(v, ops)
	if len(specs) == 0 {
		return ops, nil
	}
	claims, err := scope.AdminClaims(v, specs...)
	if err != nil {
		return nil, apierr.Conflict("%w", err)
	}
	return recordOwners(v, ops, claims)
}

// recordOwners adds the op that records claims. It also updates the swarm's object whenever a service begins or ceases
// to use a name: of two such changes that were decided on the same view, the second is then decided again.
func recordOwners(v state.View, ops []state.Op, claims []state.Owner) ([]state.Op, error) {
	changesNames := slices.ContainsFunc(newSpecs(v, ops), func(spec *swarm.ServiceSpec) bool {
		old := v.ServiceByName(spec.Name)
		return old == nil || !scope.SameReferences(v, &old.Spec, spec)
	})
	if !changesNames {
		return ops, nil
	}
	owners, err := scope.Record(v, claims)
	if err != nil {
		return nil, apierr.Conflict("%w", err)
	}
	c := v.Cluster().Clone()
	c.Owners = scope.WithoutDevices(v, owners, newSpecs(v, ops))
	return append(ops, updateOp(c)), nil
}
