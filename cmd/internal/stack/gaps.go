package stack

import (
	"errors"
	"slices"
	"strings"
)

// checkGaps refuses a deploy in which a variable that is not set, or a missing env file, would empty a deployed value.
// A gap that the last deploy had, too, is no cause of a difference. So the stack's record has them, among its notes.
func (plan *stackPlan) checkGaps() error {
	var losses []error
	report := func(cause string, loss error) { losses = append(losses, plan.o.judgeLoss(plan.p, cause, loss)) }

	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		have, isDeployed := plan.have.services[s.Spec.Name]
		for _, gap := range s.Gaps {
			if wasThere := plan.o.recordGap(s.Spec.Name, gap.Cause); isDeployed && !wasThere {
				report(gap.Cause, gap.Loss(s, &have.Spec))
			}
		}
		plan.o.forgetFilledGaps(s.Spec.Name)
	}

	for i := range plan.stack.Configs {
		c := &plan.stack.Configs[i]
		have, isDeployed := plan.presentVersion(versions(plan.have.configs, c.Spec.Name))
		for _, gap := range c.Gaps {
			if wasThere := plan.o.recordGap("config "+c.Spec.Name, gap.Cause); isDeployed && !wasThere {
				report(gap.Cause, gap.ConfigLoss(c, have.Spec.Data))
			}
		}
		plan.o.forgetFilledGaps("config " + c.Spec.Name)
	}

	return errors.Join(losses...)
}

// gapPrefix begins the entries for the gaps of a service or config in the stack's record.
func gapPrefix(owner string) string { return hashOfNote(owner) + "-" }

// recordGap adds a gap to the stack's next record, and reports whether the last deploy had it.
func (o *Options) recordGap(owner, cause string) bool {
	entry := gapPrefix(owner) + hashOfNote(cause)
	o.applying = append(o.applying, entry)
	return slices.Contains(o.known, entry)
}

// forgetFilledGaps drops the gaps that a service or config no longer has. A deploy of some services would keep them.
func (o *Options) forgetFilledGaps(owner string) {
	o.known = slices.DeleteFunc(slices.Clone(o.known), func(entry string) bool {
		return strings.HasPrefix(entry, gapPrefix(owner)) && !slices.Contains(o.applying, entry)
	})
}
