package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// This file says beforehand how a deploy replaces tasks, and which services it interrupts.

// describeOrder says how the automatic order will replace the tasks of a service. old is its present spec, or nil. If
// the old task stops first, why is the reason.
func (plan *stackPlan) describeOrder(ctx context.Context, spec, old *swarm.ServiceSpec) (text, why string) {
	if !state.AutoOrder(spec, false) {
		return "", ""
	}
	unless := ""
	for _, s := range []*swarm.ServiceSpec{spec, old} {
		if s == nil {
			continue
		}
		why = whyNotBeside(s)
		paths, known := plan.unnamedPaths(ctx, s.TaskTemplate.ContainerSpec)
		if why == "" && len(paths) > 0 && !keepsImageFiles(s) {
			why = "it has a volume at " + paths[0]
		}
		if why != "" {
			return "stop-first, because " + why, why
		}
		if at := possibleData(s, paths); at != "" {
			unless = ", unless a task may have data in " + at
		} else if !known && unless == "" {
			unless = ", unless the image has a volume"
		}
	}
	if why := plan.whyDataStopsFirst(ctx, old); why != "" {
		return "stop-first, because " + why, why
	}
	return "start-first" + unless, ""
}

func whyNotBeside(s *swarm.ServiceSpec) string {
	return state.WhyNotBeside(new(state.TaskSpecOf(s)), s.EndpointSpec)
}

// whyDataStopsFirst returns why the running tasks of a service cannot share a volume with their successors, or "". old
// is its present spec, or nil.
func (plan *stackPlan) whyDataStopsFirst(ctx context.Context, old *swarm.ServiceSpec) string {
	if old == nil || !keepsImageFiles(old) {
		return ""
	}
	stats, _ := plan.stats(ctx) // the plan then names only the condition
	for _, p := range stats.Paths {
		if !p.Unused && p.KeptFor(old) {
			return "it has data in " + p.Path
		}
	}
	for _, m := range state.WritableMounts(&old.TaskTemplate) {
		if plan.hasData(ctx, m) {
			return "it has data in " + m.Target
		}
	}
	if !slices.Contains(stats.StopFirst, plan.have.services[old.Name].ID) {
		return ""
	}
	paths, _ := plan.unnamedPaths(ctx, old.TaskTemplate.ContainerSpec)
	at := possibleData(old, paths)
	return "it may save data in " + cmp.Or(at, "a volume of its image") + " when it stops"
}

// whyInterrupted returns why a service has no running task for a moment while the tasks of the spec old are replaced,
// or "". auto is the reason of describeOrder.
func (plan *stackPlan) whyInterrupted(ctx context.Context, spec, old *swarm.ServiceSpec, auto string) string {
	if target := plan.mergedTarget(ctx, spec, old); target != "" {
		return "the files in " + target + " change, where tasks have written, too"
	}
	update := pointer.Value(spec.UpdateConfig)
	replicas := *cmp.Or(pointer.Value(old.Mode.Replicated).Replicas, new(uint64(1)))
	allAtOnce := spec.UpdateConfig != nil && (update.Parallelism == 0 || update.Parallelism >= replicas)
	othersRun := state.ModeOf(spec.Mode) != state.ModeReplicated || (replicas > 1 && !allAtOnce)
	switch {
	case othersRun, update.Order == swarm.UpdateOrderStartFirst:
		return ""
	case state.AutoOrder(spec, false):
		return auto
	case update.Order == swarm.UpdateOrderStopFirst:
		return "the update order is stop-first"
	case hasSites(spec):
		return "the label " + stackdefaults.Order.Label() + " is missing"
	}
	return cmp.Or(whyNotBeside(spec), "a service without a site stops first")
}

// mergedTarget returns where a service gets other project files in a volume that tasks have changed, or "". All its
// replicas stop for that.
func (plan *stackPlan) mergedTarget(ctx context.Context, spec, old *swarm.ServiceSpec) string {
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		next, had := state.SeedOf(spec.TaskTemplate.ContainerSpec, m), state.SeedOf(old.TaskTemplate.ContainerSpec, m)
		if next != nil && had != nil && next.SecretName != had.SecretName && plan.hasData(ctx, m) {
			return m.Target
		}
	}
	return ""
}

// hasData reports whether a task is known to have written to a mount's volume.
func (plan *stackPlan) hasData(ctx context.Context, m mount.Mount) bool {
	if slices.Contains(plan.o.paths.Written, m.Source) {
		return true
	}
	stats, _ := plan.stats(ctx) // the plan then names only the condition
	return slices.ContainsFunc(stats.Volumes, func(v state.ServiceVolume) bool { return v.Name == m.Source })
}

func hasSites(spec *swarm.ServiceSpec) bool { return len(state.FormerPorts{}.Sites(spec.Labels)) > 0 }

// interruption says why a service has no running task for a moment.
type interruption struct {
	spec *swarm.ServiceSpec
	why  string
}

// addInterruption records whether the update of a service from the spec old interrupts it. auto is the reason of
// describeOrder.
func (plan *stackPlan) addInterruption(ctx context.Context, spec, old *swarm.ServiceSpec, auto string) {
	if why := plan.whyInterrupted(ctx, spec, old, auto); why != "" {
		plan.interruptions = append(plan.interruptions, interruption{spec, why})
	}
}

// printInterruptions names, in a dry run, the running services that the plan interrupts, in one line for each reason.
func (plan *stackPlan) printInterruptions(ctx context.Context) {
	if !plan.o.DryRun {
		return
	}

	var names, reasons []string
	for _, i := range plan.interruptions {
		names = append(names, i.spec.Name)
	}
	tasks, unknown := plan.runningTasks(ctx, names)
	byReason := map[string][]string{}
	for _, i := range plan.interruptions {
		id := plan.have.services[i.spec.Name].ID
		runs := unknown != nil || slices.ContainsFunc(tasks, func(t swarm.Task) bool { return t.ServiceID == id })
		if !runs {
			continue
		}
		why := i.why
		if hasSites(i.spec) {
			why += "; meanwhile, requests wait for up to a minute"
		}
		if byReason[why] == nil {
			reasons = append(reasons, why)
		}
		byReason[why] = append(byReason[why], i.spec.Name)
	}
	for _, why := range reasons {
		fmt.Fprintln(plan.p.Err, output.OneLine(interruptionNote(byReason[why], why)))
	}
}

// interruptionNote names services that are interrupted for the same reason, which is worded for one service.
func interruptionNote(services []string, why string) string {
	if rest, found := strings.CutPrefix(why, "it "); found && len(services) > 1 {
		why = "each " + rest
	}
	return fmt.Sprintf("note: the update interrupts %s, because %s", enumerate(services), why)
}
