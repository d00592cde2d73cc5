package stack

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// report returns the error for a deploy that has failed or was superseded: why, what was undone, and what stayed.
func (plan *stackPlan) report(p api.DeployProgress) error {
	if p.Failure == nil {
		return fmt.Errorf("deploy %d was %s, and changes nothing more: see `meshswarm stack history %s`", p.Number,
			p.Error, plan.stack.Name)
	}
	f, lines := p.Failure, []string{p.Error}
	if f.Cause != "" {
		lines = append(lines, "Last failure: "+f.Cause)
	}
	if len(f.Log) > 0 {
		lines = append(lines, "Its last lines:", "  | "+strings.Join(f.Log, "\n  | "))
	}
	lines = append(lines, plan.likelyCauses(f.Service)...)
	if left := slices.DeleteFunc(slices.Clone(f.Left), plan.isHiddenStep); len(left) > 0 {
		lines = append(lines, "Not done: "+strings.Join(left, ", "))
	}
	if len(p.Undone) > 0 {
		lines = append(lines, "Undone: "+strings.Join(p.Undone, ", "))
	}
	for _, s := range p.Stayed {
		lines = append(lines, "Not undone: "+s.Name+", because "+s.Why)
	}
	return errors.New(strings.Join(append(lines, plan.advice(p)...), "\n"))
}

// isHiddenStep reports whether an element of state.DeployFailure.Left is a step that users are not shown.
func (plan *stackPlan) isHiddenStep(left string) bool {
	return slices.ContainsFunc(plan.steps, func(s planStep) bool {
		return s.path != "" && left == s.do+" "+s.kind+" "+s.name
	})
}

// advice says what runs after a failed deploy, and what the user can do.
func (plan *stackPlan) advice(p api.DeployProgress) (lines []string) {
	f, stack := p.Failure, plan.stack.Name
	again := "deploy again"
	if plan.o.build {
		again += " with --build"
	}
	switch {
	case p.Newer != 0:
		return []string{fmt.Sprintf("Deploy %d has taken over: see `meshswarm stack history %s`.", p.Newer, stack)}
	case f.NotUndone == "" && p.Phase != state.PhaseEnded:
		return []string{"The leader is undoing the deploy: see `meshswarm stack history " + stack + "`."}
	case f.NotUndone == "" && len(p.Stayed) == 0:
		restored := "The services have their earlier specs again"
		if plan.addsGuards() {
			restored += ", but their sites keep the guards that they have got"
		}
		return []string{restored + "; what hooks and tasks have written stays. Correct the cause, and " + again + "."}
	case f.NotUndone == "":
		return []string{"Correct the cause, and " + again + ". `meshswarm stack rollback --dry-run " + stack +
			"` shows what a rollback could still restore."}
	}
	lines = append(lines, "The deploy is not undone, because "+f.NotUndone+".")
	next := "Correct the cause, and " + again
	if f.Service != "" {
		next = "See `meshswarm service ps --no-trunc " + f.Service + "`, then " + again
	}
	if plan.canRollBack() {
		next += ", or roll back with `meshswarm stack rollback " + stack + "`"
	}
	return append(lines, next+".")
}

// canRollBack reports whether the history has, or has just got, an entry for a rollback after this deploy.
func (plan *stackPlan) canRollBack() bool {
	if len(plan.history) == 0 {
		return len(plan.have.services) > 0
	}
	return plan.restores == nil && slices.ContainsFunc(plan.history, func(d state.Deploy) bool {
		return deploy.Worked(&d)
	})
}

// differences returns an error that names the services which a deploy has left different from its files, or nil.
func differences(p api.DeployProgress) error {
	var all []error
	for _, s := range p.Stayed {
		all = append(all, fmt.Errorf("service %s differs from the files: %s", s.Name, s.Why))
	}
	return errors.Join(all...)
}
