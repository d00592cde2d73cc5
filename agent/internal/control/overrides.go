package control

import (
	"cmp"
	"reflect"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/control/apierr"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/sched"
)

// Overrides are the fields of api.Config with which programs that embed the server replace functions of package sched.
type Overrides struct{ CheckConstraints, Placeable, Held, Explain, PlanRebalance any }

// Apply sets them on a Backend that is not in use yet.
func (o Overrides) Apply(b *Backend) { b.overrides = o }

// override returns given if it is a function with the signature of standard, and otherwise standard.
func override[F any](given any, standard F) F {
	v := reflect.ValueOf(given)
	t := reflect.TypeFor[F]()
	if v.Kind() == reflect.Func && !v.IsNil() && v.CanConvert(t) {
		return v.Convert(t).Interface().(F)
	}
	return standard
}

func (o Overrides) checkConstraints(p *swarm.Placement) error {
	check := override[func([]string) error](o.CheckConstraints, nil)
	if exprs := cmp.Or(p, &swarm.Placement{}).Constraints; check != nil && len(exprs) > 0 {
		if err := check(exprs); err != nil {
			return apierr.Invalid("%w", err)
		}
	}
	return nil
}

func (o Overrides) explain(v state.View, id string, now time.Time) (any, error) {
	if explain := override[func(state.View, string, time.Time) (any, error)](o.Explain, nil); explain != nil {
		return explain(v, id, now)
	}
	return sched.Explain(v, id, now)
}

// upToDate is sched.UpToDate, except that an overridden Placeable decides whether a node fits a changed placement.
func (o Overrides) upToDate(old, now *state.Revision) func(*state.Node) bool {
	canJudge := o.Placeable != nil && old != nil && now != nil
	if !canJudge || sched.UpToDate(old, now)(nil) {
		return sched.UpToDate(old, now)
	}
	placed := *old
	placed.Spec.Placement = now.Spec.Placement
	same := sched.UpToDate(&placed, now)
	fits := override(o.Placeable, sched.Placeable)(now.Spec.Placement)
	return func(n *state.Node) bool { return n != nil && same(n) && fits(n) }
}
