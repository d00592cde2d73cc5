package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

// Deploy creates or updates a stack to match its Compose files. name may be empty: the files then name the stack.
func Deploy(ctx context.Context, p *command.Program, node *client.Client, o *Options, name string) error {
	stack, obstacles := loadForDeploy(ctx, p, node, o, name)
	if stack == nil {
		return obstacles
	}
	if len(o.only) > 0 {
		var err error
		if o.chosen, err = withDependencies(stack, o.only); err != nil {
			return err
		}
	}
	obstacles = errors.Join(obstacles, o.checkVariables(p, stack))
	obstacles = errors.Join(obstacles, checkBuilds(ctx, p, node, stack, o))
	obstacles = errors.Join(obstacles, o.checkFiles())
	if err := omitSharedAliases(ctx, p, node, o); err != nil {
		return errors.Join(obstacles, err)
	}
	if err := checkRights(ctx, node, o); err != nil {
		return errors.Join(obstacles, err)
	}
	if obstacles != nil {
		return withRefusals(ctx, node, stack, *o, obstacles)
	}
	if err := buildImages(ctx, p, node, stack, o); err != nil {
		return err
	}
	o.keepChosen(stack)
	if err := uploadFiles(ctx, p, node, stack, o); err != nil {
		return err
	}
	plan, err := planStack(ctx, p, node, stack, o)
	if err != nil {
		return err
	}
	if err := plan.review(ctx); err != nil {
		return err
	}
	plan.printPorts()
	plan.printFiles(ctx)
	plan.printInterruptions(ctx)
	if o.DryRun {
		plan.printSteps()
		plan.printSummary()
		return nil
	}
	return plan.carryOut(ctx)
}

// loadForDeploy is loadProject for a manager, with only the notes that are new for the stack.
func loadForDeploy(ctx context.Context, p *command.Program, node *client.Client, o *Options,
	name string) (stack *compose.Stack, obstacles error) {
	var known []string
	o.isHolding = true
	defer func() { o.releaseNotes(p, known) }()
	stack, obstacles = loadProject(ctx, p, node, o, name)
	if stack == nil {
		return nil, obstacles
	}
	if o.OnLoaded != nil {
		o.OnLoaded(stack.Name)
	}
	if err := o.askDefaults(ctx, node, stack.Name); err != nil {
		return nil, errors.Join(obstacles, err)
	}
	for i := range stack.Services {
		service.OmitAllAddresses(&stack.Services[i].Spec, o.level)
	}
	known = o.found.Noted
	return stack, obstacles
}

// NeedsManager returns an error unless the node is a manager.
func NeedsManager(ctx context.Context, node *client.Client) error {
	info, err := node.Info(ctx)
	if err != nil {
		return err
	}
	if !info.Swarm.ControlAvailable {
		return errors.New("this node is not a swarm manager: run the command on one, or name its socket with --host")
	}
	return nil
}

// printSteps shows the plan: one line per object, and one where it waits for hooks.
func (plan *stackPlan) printSteps() {
	changes := planStep.changes
	for i, s := range plan.steps {
		if s.path != "" {
			continue
		}
		line := fmt.Sprintf("%-6s  %-7s  %s", s.do, s.kind, s.name)
		if s.why != "" {
			line += ": " + s.why
		}
		if s.do != "" {
			fmt.Fprintln(plan.p.Out, line)
		} else if slices.ContainsFunc(plan.steps[:i], changes) && slices.ContainsFunc(plan.steps[i:], changes) {
			fmt.Fprintln(plan.p.Out, "then, if the pre_start hooks succeed:")
		}
	}
}

// printSummary ends a dry run.
func (plan *stackPlan) printSummary() {
	count := map[string]int{}
	for _, s := range plan.steps {
		if s.path == "" {
			count[s.do]++
		}
	}
	var sum []string
	for _, do := range []string{doCreate, doUpdate, doMove, doRemove, doKeep} {
		if count[do] > 0 {
			sum = append(sum, fmt.Sprintf("%d to %s", count[do], do))
		}
	}
	fmt.Fprintf(plan.p.Out, "\nStack %s: %s. Nothing was changed.\n", plan.stack.Name, strings.Join(sum, ", "))
}
