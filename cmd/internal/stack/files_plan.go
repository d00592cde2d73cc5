package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// printFiles lists the files that a deploy or rollback changes, before it changes anything.
func (plan *stackPlan) printFiles(ctx context.Context) {
	changes := plan.fileChanges(ctx)
	showsSteps := plan.o.DryRun || plan.restores != nil
	// A deploy that changes nothing lists nothing, and the warnings at its end are enough.
	changesServices := slices.ContainsFunc(plan.steps, planStep.changes)
	if showsSteps || (changesServices && !plan.o.Quiet) {
		for _, line := range fileLines(changes, showsSteps) {
			fmt.Fprintln(plan.p.Out, line)
		}
	}
	for _, c := range changes {
		plan.o.missedEdits = append(plan.o.missedEdits, c.Warnings...)
	}
	if plan.o.DryRun || changesServices {
		plan.warnOfFiles()
	}
}

// warnOfFiles ends the output of a deploy with the edits that have not arrived.
func (plan *stackPlan) warnOfFiles() {
	for _, warning := range plan.o.missedEdits {
		fmt.Fprintln(plan.p.Err, "warning:", output.OneLine(warning))
	}
}

// fileLines returns one line for each kind of change. asSteps gives them the columns of a dry run.
func fileLines(changes []project.FileChanges, asSteps bool) (lines []string) {
	var added, replaced, removed, left, leftovers []string
	for _, c := range changes {
		added = append(added, c.Added...)
		replaced = append(replaced, c.Replaced...)
		removed = append(removed, c.Removed...)
		left = slices.Concat(left, c.Conflicts, c.Held)
		if asSteps {
			leftovers = append(leftovers, c.Leftovers...)
		}
		if c.Unknown {
			replaced = append(replaced, c.Path)
		}
	}
	for _, kind := range []struct {
		do, doing, why string
		names          []string
	}{
		{"add", "Adding", "", added},
		{doUpdate, "Replacing", "", replaced},
		{doRemove, "Removing", "", removed},
		{doKeep, "Leaving alone", ": tasks write to the same ignored directory or pattern", left},
		{doKeep, "", ": this checkout lacks them, and git does not track them", leftovers},
	} {
		if len(kind.names) == 0 {
			continue
		}
		slices.Sort(kind.names)
		text := output.OneLine(project.List(slices.Compact(kind.names)) + kind.why)
		if asSteps {
			lines = append(lines, fmt.Sprintf("%-6s  %-7s  %s", kind.do, "files", text))
		} else {
			lines = append(lines, kind.doing+" "+text)
		}
	}
	return lines
}

// fileChanges returns what becomes of the files of the paths that the plan's services mount.
func (plan *stackPlan) fileChanges(ctx context.Context) (changes []project.FileChanges) {
	if plan.restores != nil {
		return plan.restoredFiles(ctx)
	}
	for _, c := range plan.o.paths.Files {
		if plan.o.mountsPath(c) {
			changes = append(changes, c)
		}
	}
	for _, sent := range plan.o.paths.Sent {
		if id := plan.replacedVersion(sent.Secret); id != "" {
			changes = append(changes, sent.Compare(ctx, plan.node, id))
		}
	}
	return changes
}

func (plan *stackPlan) restoredFiles(ctx context.Context) []project.FileChanges {
	isProjects := func(s swarm.Secret) bool { return s.Spec.Labels[state.LabelProjectPath] != "" }
	if !slices.ContainsFunc(plan.have.secrets, isProjects) {
		return nil
	}
	deployed := map[string]swarm.ServiceSpec{}
	for name, s := range plan.have.services {
		deployed[name] = s.Spec
	}
	var wanted []swarm.ServiceSpec
	for _, s := range plan.stack.Services {
		wanted = append(wanted, s.Spec)
	}
	return project.Rollback(ctx, plan.node, deployed, wanted, plan.have.secrets)
}

// mountsPath reports whether one of the deploy's services mounts a path. `deploy STACK SERVICE` leaves others out.
func (o *Options) mountsPath(c project.FileChanges) bool {
	return o.chosen == nil || slices.ContainsFunc(o.files.Binds, func(b compose.Bind) bool {
		return o.chosen[b.Service] && (b.Path == c.Path || strings.HasPrefix(b.Path, c.Path+"/"))
	})
}

// replacedVersion returns the ID of a version of a secret that a service has, and is about to lose for another, or "".
func (plan *stackPlan) replacedVersion(secret string) string {
	current := plan.current[stackSecrets.Name+" "+secret]
	if current == "" {
		return ""
	}
	for _, s := range plan.stack.Services {
		for _, r := range pointer.Value(plan.have.services[s.Spec.Name].Spec.TaskTemplate.ContainerSpec).Secrets {
			if r.SecretName != current && isVersionOf(r.SecretName, secret) {
				return r.SecretID
			}
		}
	}
	return ""
}
