package stack

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/deploy"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// How a Compose project becomes a stack that behaves as the project did.

// loadProject reads the files, and adapts them to the swarm. With a stack, the error has what the nodes could not run.
func loadProject(ctx context.Context, p *command.Program, node *client.Client, o *Options,
	name string) (stack *compose.Stack, obstacles error) {
	var report project.Report
	var misnamed, unreached error
	from := o.Source(p, name)
	from.NameFromDir = p.Attended() && !o.Sealed
	var choose project.Chooser
	if p.Attended() && !o.Sealed {
		choose = p.Choose
	}
	from.Adapt = func(files *compose.Project) {
		o.files = files
		if !o.Sealed {
			o.origin = origin(files)
		}
		misnamed = checkGuessedName(ctx, p, node, files)
		if misnamed != nil || !project.Depends(files) {
			return
		}
		var found *project.Swarm
		unreached = NeedsManager(ctx, node)
		if unreached == nil {
			found, unreached = project.Ask(ctx, node, files)
		}
		if unreached == nil {
			report, obstacles = project.Adapt(files, found, choose)
		}
	}
	stack, err := compose.Load(ctx, from)
	if err == nil {
		for _, note := range stack.Notes {
			fmt.Fprintln(p.Err, "note:", note)
		}
	}
	for _, note := range report.Notes {
		fmt.Fprintln(p.Err, output.OneLine(note))
	}
	if misnamed != nil {
		return nil, misnamed
	}
	o.uploads = report.Uploads
	for _, c := range report.Conversions {
		if o.DryRun && err == nil && obstacles == nil {
			fmt.Fprintf(p.Out, "%-6s  %-7s  %s\n", c.Do, "path", output.OneLine(c.Path+": "+c.Text))
		} else if !c.Known && (err != nil || obstacles == nil) { // it may explain an error in the files
			fmt.Fprintln(p.Err, "note:", output.OneLine(c.Path+": "+c.Text))
		}
	}
	if err != nil || unreached != nil {
		return nil, errors.Join(unreached, err, obstacles)
	}
	for i := range stack.Services {
		if obstacles == nil {
			service.NoteEngineSocket(ctx, p, node, &stack.Services[i].Spec)
		}
		service.LimitDirectoryCreation(&stack.Services[i].Spec)
	}
	return stack, obstacles
}

// uploadFiles gives the swarm the project's files that are too large for secrets.
func uploadFiles(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options) error {
	for _, u := range o.uploads {
		u.InStack = o.deployer
		send := u.Send
		if o.DryRun {
			send = u.Preview
		}
		if err := send(ctx, p, node, stack); err != nil {
			return fmt.Errorf("send %s: %w", u.Path, err)
		}
	}
	return nil
}

// origin tells the checkouts of projects apart, without giving away their paths.
func origin(stack *compose.Project) string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%x", sha256.Sum256([]byte(host+"\x00"+stack.Dir)))[:16]
}

// checkGuessedName prints a stack's name that is its directory's, and refuses it if another project may have it.
func checkGuessedName(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Project) error {
	if !stack.NamedByDir {
		return nil
	}
	plan := newPlan(p, node, stack.Stack, &Options{})
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack.Name)})
	if err == nil {
		err = plan.readHistory(ctx)
	}
	var left ownapi.VolumeList
	if err == nil && len(services) == 0 {
		left, err = ownapi.New(node).Volumes(ctx, ofStack(stack.Name))
	}
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(left.Volumes,
		func(v ownapi.SwarmVolume) bool { return v.Labels[state.LabelProjectPath] != "" }); i >= 0 {
		return fmt.Errorf("a stack that was called %s, like this directory, left its data in volume %s: to keep "+
			"using it, add the name to the command (`meshswarm deploy %[1]s`), or else add another name", stack.Name,
			left.Volumes[i].Name)
	}
	if len(services) > 0 &&
		!slices.ContainsFunc(plan.history, func(d state.Deploy) bool { return d.Origin == origin(stack) }) {
		return fmt.Errorf("there is a stack %s, like this directory, and it was not deployed from here: to change it, "+
			"add its name to the command (`meshswarm deploy %[1]s`), or else add another name", stack.Name)
	}
	fmt.Fprintf(p.Err, "note: the stack is called %s, like its directory\n", stack.Name)
	return nil
}

// addHabits gives a service what it has with Compose. An existing one, whose spec is old, gets nothing that would
// replace its tasks or change how they behave, except corrections when they are replaced anyway.
func (plan *stackPlan) addHabits(s *compose.Service, old *swarm.ServiceSpec) {
	labels := s.Spec.Labels
	if len(s.Aliases) > 0 && labels[state.LabelAliases] == "" && !state.ModeOf(s.Spec.Mode).Job() {
		labels[state.LabelAliases] = strings.Join(s.Aliases, ",")
		if !plan.recorded {
			fmt.Fprintf(plan.p.Err, "note: %sservice %s gets the name %s once all nodes run meshswarm 0.4\n", at(s),
				s.Key, enumerate(s.Aliases))
		}
	}
	_, given := labels[state.LabelHabits]
	if habits := plan.habitsOf(s, old); !given && len(habits) > 0 {
		labels[state.LabelHabits] = strings.Join(habits, ",")
	}
	plan.correct(s, old)
	plan.limitSwap(s, old)
}

// habitsOf returns the habits of a service whose file lists none. An existing service gets no further ones.
func (plan *stackPlan) habitsOf(s *compose.Service, old *swarm.ServiceSpec) []string {
	isNew := old == nil
	if isNew && !plan.recorded || !isNew && !state.HabitNames.In(old.Labels) {
		return nil
	}
	habits := []string{string(state.HabitNames)}
	// With a rollback, a bad version has to be gone soon.
	if command.ValueOf(s.Spec.UpdateConfig).FailureAction != swarm.UpdateFailureActionRollback {
		habits = append(habits, string(state.HabitSlowStart))
	}
	for _, h := range []state.Habit{state.HabitPeers, state.HabitBinds} {
		if isNew && plan.leaderRuns || !isNew && h.In(old.Labels) {
			habits = append(habits, string(h))
		}
	}
	return habits
}

// limitSwap gives a service its swap settings. One that an earlier version has deployed without them keeps its tasks.
func (plan *stackPlan) limitSwap(s *compose.Service, old *swarm.ServiceSpec) {
	const note = "note: %sservice %s gets its memswap_limit or mem_swappiness %s\n"
	switch {
	case len(s.Corrections.Labels) == 0:
	case !plan.recorded:
		fmt.Fprintf(plan.p.Err, note, at(s), s.Key, "from a deploy after all nodes run meshswarm 0.4")
	case old != nil && !state.HabitNames.In(old.Labels) && !plan.replacesTasks(s, old):
		fmt.Fprintf(plan.p.Err, note, at(s), s.Key, "when a deploy next replaces its tasks")
	default:
		maps.Copy(s.Spec.Labels, s.Corrections.Labels)
	}
}

// replacesTasks reports whether a service's spec, as it is so far, would replace the tasks of the spec old.
func (plan *stackPlan) replacesTasks(s *compose.Service, old *swarm.ServiceSpec) bool {
	return deploy.ReplacesTasks(plan.have.withNames(*old), deploy.NextSpec(plan.have.withNames(s.Spec), old, nil))
}

// correct applies a service's corrections, unless they alone would replace its tasks.
func (plan *stackPlan) correct(s *compose.Service, old *swarm.ServiceSpec) {
	if !s.Corrections.NoEntrypoint && len(s.Corrections.Executable) == 0 {
		return
	}
	if old != nil && !plan.replacesTasks(s, old) {
		fmt.Fprintf(plan.p.Err, "note: %sservice %s gets its empty entrypoint or executable files when a deploy "+
			"next replaces its tasks\n", at(s), s.Key)
		return
	}
	s.Corrections.Apply(s.Spec.TaskTemplate.ContainerSpec)
}
