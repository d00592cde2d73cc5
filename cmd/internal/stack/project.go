package stack

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state"
)

// loadProject reads the files, and adapts them to the swarm. If it returns both a stack and an error, the files are
// valid, and the error lists what the nodes could not run.
func loadProject(ctx context.Context, p *command.Program, node *client.Client, o *Options,
	name string) (stack *compose.Stack, obstacles error) {
	var misnamed, unreached error
	memory := recaller{node: node}
	from := o.Source(p, name)
	from.NameFromDir = p.Attended() && !o.Sealed
	from.Recall = func(stack string) state.StackInputs {
		api.ReadAhead(ctx, node, deployReads(node, stack)...)
		return memory.recall(ctx)(stack)
	}
	from.Adapt = func(files *compose.Project) {
		if memory.err != nil {
			return
		}

		o.files = files
		if !o.Sealed {
			o.origin = origin(files)
			o.commit = project.Commit(files.Dir)
		}
		printInputs(p, files.Inputs)

		api.ReadAhead(ctx, node, project.Reads(node, files)...)
		misnamed = checkGuessedName(ctx, p, node, files, o)
		if misnamed != nil || !project.Depends(files) {
			return
		}
		unreached = o.askDefaults(ctx, node, files.Name)
		if unreached == nil {
			obstacles, unreached = o.adaptPaths(ctx, p, node)
		}
	}

	stack, err := compose.Load(ctx, from)
	if memory.err != nil {
		return nil, errors.Join(memory.err, err)
	}
	if err == nil {
		notes := stack.Cautions
		if o.DryRun {
			notes = stack.Notes
		}
		for _, note := range notes {
			o.note(p, "%s", note)
		}
	}
	if misnamed != nil {
		return nil, misnamed
	}
	o.explainPaths(p, err, obstacles)
	if err != nil || unreached != nil {
		return nil, errors.Join(unreached, err, obstacles)
	}
	for i := range stack.Services {
		if obstacles == nil {
			if text := service.EngineSocketNote(ctx, p, node, &stack.Services[i].Spec); text != "" {
				o.note(p, "%s", text)
			}
		}
		service.LimitDirectoryCreation(&stack.Services[i].Spec)
	}
	return stack, obstacles
}

// origin tells the checkouts of projects apart, without giving away their paths.
func origin(stack *compose.Project) string {
	host, _ := os.Hostname()
	return state.DeployOrigin(host, stack.Dir)
}

// checkGuessedName handles a stack that is named after its directory. It refuses the name if another project may be
// using it.
func checkGuessedName(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Project,
	o *Options) error {
	if !stack.NamedByDir {
		return nil
	}
	plan := newPlan(p, node, stack.Stack, o)
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack.Name)})
	if err == nil {
		err = plan.readHistory(ctx)
	}
	var left api.VolumeList
	if err == nil && len(services) == 0 {
		left, err = api.New(node).Volumes(ctx, ofStack(stack.Name))
	}
	if err != nil {
		return err
	}
	hasProjectFiles := func(v api.SwarmVolume) bool {
		return v.Labels[state.LabelProjectPath] != "" && !v.Discarded
	}
	if i := slices.IndexFunc(left.Volumes, hasProjectFiles); i >= 0 {
		return fmt.Errorf("a stack that was called %s, like this directory, left its data in volume %s: to keep "+
			"using it, add the name to the command (`meshswarm deploy %[1]s`), or else add another name", stack.Name,
			left.Volumes[i].Name)
	}
	isFromHere := func(d state.Deploy) bool { return d.Origin == origin(stack) }
	if len(services) > 0 && !slices.ContainsFunc(plan.history, isFromHere) {
		return fmt.Errorf("there is a stack %s, like this directory, and it was not deployed from here: to change it, "+
			"add its name to the command (`meshswarm deploy %[1]s`), or else add another name", stack.Name)
	}
	o.dryRunNote(p, "the stack is called %s, like its directory", stack.Name)
	return nil
}
