package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// stackDeploy is `meshswarm deploy` and `meshswarm stack deploy`.
func (p *program) stackDeploy(name string, aliases ...string) *cli.Command {
	o := stackOptions{detach: true, resolve: resolveAlways}
	return &cli.Command{
		Name: name, Aliases: aliases, Usage: "Deploy a new stack or update an existing stack", ArgsUsage: "[STACK]",
		Description: `STACK is optional if the Compose file has a name (name: …).
Without --compose-file it reads the files in COMPOSE_FILE, or the Compose file here and its override.
Services are created in the order of depends_on, each when its dependencies meet their conditions.`,
		Flags: append(o.sourceFlags(),
			flagBool(&o.build, "build", "First build the images of services with a build section"),
			flagBool(&o.detach, "detach,d", "Exit immediately instead of waiting for the stack services to converge"),
			flagBool(&o.dryRun, "dry-run", "Show what would be created, changed and removed, and change nothing"),
			flagBool(&o.prune, "prune", "Remove services, secrets and configs that are no longer referenced"),
			flagBool(&o.quiet, "quiet,q", "Suppress progress output"),
			flagString(&o.resolve, "resolve-image",
				`Query the registry to resolve image digest and supported platforms ("always", "changed", "never")`),
			flagBool(&o.wait, "wait", "Wait until all tasks run; if one fails, exit with an error and its last lines"),
			flagDuration(&o.waitTimeout, "wait-timeout", "How long to wait for tasks, including those of "+
				"dependencies, before it is an error (default: forever)"),
			flagBool(&o.auth, "with-registry-auth", "Send registry authentication details to Swarm agents"),
		),
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			for _, arg := range c.Args().Slice() {
				if isComposeFile(arg) {
					return usageError(c.Command.HelpName, "%s is a file: write `%s --compose-file %[1]s STACK`", arg,
						c.Command.HelpName)
				}
			}
			if err := maxArgs(c, 1); err != nil {
				return err
			}
			if !slices.Contains([]string{resolveAlways, resolveChanged, resolveNever}, o.resolve) {
				return usageError(c.Command.HelpName, "invalid option %s for flag --resolve-image: write always, "+
					"changed or never", o.resolve)
			}
			return p.deployStack(c.Context, node, &o, c.Args().First())
		}),
	}
}

// isComposeFile reports whether an argument looks like a file: no stack can have such a name.
func isComposeFile(arg string) bool {
	return arg == "-" || strings.Contains(arg, "/") || slices.Contains([]string{".yaml", ".yml", ".json"},
		filepath.Ext(arg))
}

func (p *program) deployStack(ctx context.Context, node *client.Client, o *stackOptions, name string) error {
	stack, err := compose.Load(ctx, o.source(p, name))
	if err != nil {
		return err
	}
	for _, note := range stack.Notes {
		fmt.Fprintln(p.err, "note:", note)
	}
	if !o.sealed {
		p.noteLocalMounts(stack)
	}
	for i := range stack.Services {
		p.noteEngineSocket(&stack.Services[i].Spec)
		limitFolderCreation(&stack.Services[i].Spec)
	}
	if err := needsManager(ctx, node); err != nil {
		return err
	}
	if err := p.buildImages(ctx, node, stack, o); err != nil {
		return err
	}
	if err := p.omitPublishAddrs(ctx, node, stack); err != nil {
		return err
	}
	plan, err := p.planStack(ctx, node, stack, o)
	if err != nil {
		return err
	}
	if err := plan.externalVolumes(ctx); err != nil {
		return err
	}
	if err := plan.sharedVolumes(ctx); err != nil {
		return err
	}
	if err := plan.sharedWriters(ctx); err != nil {
		return err
	}
	if err := plan.checkByManagers(ctx); err != nil {
		return err
	}
	if o.dryRun {
		plan.print()
		return nil
	}
	wait := ctx
	if o.waitTimeout > 0 {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeoutCause(ctx, o.waitTimeout, &waitTimeoutError{o.waitTimeout})
		defer cancel()
	}
	if err := plan.apply(ctx, wait); err != nil {
		return err
	}
	if o.wait || !o.detach {
		return plan.awaitServices(wait)
	}
	return nil
}

func needsManager(ctx context.Context, node *client.Client) error {
	info, err := node.Info(ctx)
	if err != nil {
		return err
	}
	if !info.Swarm.ControlAvailable {
		return errors.New("this node is not a swarm manager: run the command on one, or name its socket with --host")
	}
	return nil
}

var doing = map[string]string{doCreate: "Creating", doUpdate: "Updating", doRemove: "Removing"}

// apply carries out the plan. It waits for dependencies until wait ends. If a step fails, the earlier ones remain, and
// the next deploy continues from there.
func (plan *stackPlan) apply(ctx, wait context.Context) error {
	done := 0
	for i, step := range plan.steps {
		if step.run == nil {
			if step.why != "" {
				fmt.Fprintf(plan.p.err, "note: %s %s: %s\n", step.kind, step.name, step.why)
			}
			continue
		}
		if err := plan.applyStep(ctx, wait, step); err != nil {
			return plan.incomplete(err, done, plan.steps[i:])
		}
		done++
	}
	return nil
}

func (plan *stackPlan) applyStep(ctx, wait context.Context, step planStep) error {
	if step.kind == "service" && step.do != doRemove {
		if err := plan.awaitDependencies(wait, step.name); err != nil {
			return err
		}
	}
	fmt.Fprintln(plan.p.out, doing[step.do], step.kind, step.name)
	if err := step.run(ctx); err != nil {
		return fmt.Errorf("%s %s %s: %w", step.do, step.kind, step.name, err)
	}
	return nil
}

// incompleteError is why a deploy stopped, and what it has not done.
type incompleteError struct {
	err       error
	remaining string
}

func (e *incompleteError) Error() string { return e.err.Error() + "\n" + e.remaining }
func (e *incompleteError) Unwrap() error { return e.err }

// incomplete adds the steps that were not carried out to the error.
func (plan *stackPlan) incomplete(err error, done int, left []planStep) error {
	var names []string
	for _, s := range left {
		if s.run != nil {
			names = append(names, s.do+" "+s.kind+" "+s.name)
		}
	}
	if done == 0 && len(names) == 1 {
		return err
	}
	return &incompleteError{err, fmt.Sprintf("stack %s is partly deployed, and the same command continues from "+
		"there. Left to do: %s",
		plan.stack.Name, strings.Join(names, ", "))}
}

// print shows the plan: one line per object, and a summary.
func (plan *stackPlan) print() {
	count := map[string]int{}
	for _, s := range plan.steps {
		count[s.do]++
		line := fmt.Sprintf("%-6s  %-7s  %s", s.do, s.kind, s.name)
		if s.why != "" {
			line += ": " + s.why
		}
		fmt.Fprintln(plan.p.out, line)
	}
	var sum []string
	for _, do := range []string{doCreate, doUpdate, doRemove, doKeep} {
		if count[do] > 0 {
			sum = append(sum, fmt.Sprintf("%d to %s", count[do], do))
		}
	}
	fmt.Fprintf(plan.p.out, "\nStack %s: %s. Nothing was changed.\n", plan.stack.Name, strings.Join(sum, ", "))
}
