package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

// DeployCommand is `meshswarm deploy` and `meshswarm stack deploy`.
func DeployCommand(p *command.Program, name string, aliases ...string) *cli.Command {
	o := Options{Resolve: ResolveAlways}
	var wait bool
	detach := true // as in Docker, but it counts only if it is given
	reads := func(c *cli.Context, node *client.Client) []api.Read { return deployReads(node, c.Args().First()) }
	return &cli.Command{
		Name: name, Aliases: aliases, Usage: "Create or change a stack, from Compose files",
		ArgsUsage: "[STACK] [SERVICE...]",
		Description: `STACK defaults to the name in the Compose file (name: …), or on a terminal to the directory's.
With SERVICE it deploys only those services and their dependencies, and leaves the others as they are.
Without --compose-file it reads the files in COMPOSE_FILE, or the Compose file here and its override.
Services are created in the order of depends_on, each when its dependencies meet their conditions.
Services with pre_start come first, and the others only when those hooks have succeeded.
The leader carries out the deploy, so Ctrl-C only stops watching. The exit code is 0 only if the deploy has succeeded.`,
		Flags: append(slices.Concat(o.sourceFlags(), o.fileFlags()),
			flags.Bool(&o.adopt, "adopt-defaults",
				"Give a stack from an earlier version today's defaults; with --dry-run, list them"),
			flags.Bool(&o.build, "build", "Also build the images that a registry has, or that were loaded"),
			flags.Bool(&detach, "detach,d", "If given, do not wait for the outcome"),
			flags.Bool(&o.DryRun, "dry-run", "Show what would be created, changed and removed, and change nothing"),
			flags.Bool(&o.noBuild, "no-build", "Build nothing, and use the newest builds"),
			flags.Bool(&o.Prune, "prune", "Delete the services, secrets and configs that are no longer in the files"),
			flags.Bool(&o.Quiet, "quiet,q", "Print no progress"),
			flags.Bool(&o.renewUnnamed, "renew-anon-volumes,V",
				"Give the services new unnamed volumes, filled from their images"),
			flags.String(&o.Resolve, "resolve-image",
				`When to pin the digests of images: "always", "changed" or "never"`),
			flags.Bool(&o.shareData, "share-data",
				"Let the stack begin to write to a path or volume of another stack; later deploys need no flag"),
			flags.Bool(&wait, "wait", "Wait for the outcome without a time limit, even without a terminal"),
			flags.Duration(&o.waitTimeout, "wait-timeout",
				"How long to watch before exiting with an error; the deploy goes on (default: an hour for the "+
					"tasks, or no limit on a terminal)"),
			flags.Bool(&o.auth, "with-registry-auth", "Give the nodes your logins for the images' registries"),
		),
		Action: p.OnNodeReading(0, reads, func(c *cli.Context, node *client.Client) error {
			for _, arg := range c.Args().Slice() {
				if isComposeFile(arg) {
					return command.UsageError(c.Command.HelpName,
						"%s is a file: write `%s --compose-file %[1]s STACK`", arg,
						c.Command.HelpName)
				}
			}
			o.only = c.Args().Tail()
			if o.Prune && len(o.only) > 0 {
				return command.UsageError(c.Command.HelpName, "--prune needs the whole stack: leave out the services")
			}
			if o.adopt && len(o.only) > 0 {
				return command.UsageError(c.Command.HelpName,
					"--adopt-defaults needs the whole stack: leave out the services")
			}
			if !slices.Contains([]string{ResolveAlways, resolveChanged, resolveNever}, o.Resolve) {
				return command.UsageError(c.Command.HelpName, "invalid option %s for flag --resolve-image: write "+
					"always, changed or never", o.Resolve)
			}

			asksToWait := wait || !detach
			o.Detach = c.IsSet("detach") && !asksToWait
			if !asksToWait && !c.IsSet("wait-timeout") && !p.Attended() {
				o.tasksTimeout = scriptTimeout
			}

			return Deploy(c.Context, p, node, &o, c.Args().First())
		}),
	}
}

// isComposeFile reports whether an argument looks like a file: no stack can have such a name.
func isComposeFile(arg string) bool {
	return arg == "-" || strings.ContainsAny(arg, `/\`) || slices.Contains([]string{".yaml", ".yml", ".json"},
		filepath.Ext(arg))
}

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
	obstacles = errors.Join(obstacles, o.checkVariables(stack))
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
	if err := NeedsManager(ctx, node); err != nil {
		return nil, err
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

// review refuses a plan that would lose data or that the managers refuse, and prints its notes and warnings.
func (plan *stackPlan) review(ctx context.Context) error {
	if err := plan.externalVolumes(ctx); err != nil {
		return err
	}
	ofService := []func(context.Context, *compose.Service) error{
		plan.checkKept, plan.checkDropped, plan.checkRenamed,
	}
	for i := range plan.stack.Services {
		for _, check := range ofService {
			if err := check(ctx, &plan.stack.Services[i]); err != nil {
				return err
			}
		}
	}
	ofStack := []func(context.Context) error{
		plan.sharedVolumes, plan.checkSites, plan.checkByManagers, plan.checkLeftOver,
		plan.warnOfTwin, plan.warnOfNoWAL, plan.warnOfShortShutdowns,
	}
	for _, check := range ofStack {
		if err := check(ctx); err != nil {
			return err
		}
	}
	plan.noteClosedPaths()
	plan.explainDefaults()
	for _, loss := range plan.losses() {
		plan.p.Warn([]string{"warning: this deploy removes " + loss.what + "; to keep it, " + loss.remedy})
	}
	return nil
}

// withRefusals adds to a stack's errors what the managers would refuse, so that one run reports all.
func withRefusals(ctx context.Context, node *client.Client, stack *compose.Stack, o Options, found error) error {
	if o.deployer { // the managers refuse its images until they are resolved, and checkRights has reported the rest
		return errors.Join(found, errors.New("nothing was changed"))
	}
	silent := &command.Program{Out: io.Discard, Err: io.Discard}
	o.DryRun, o.Resolve = true, resolveNever
	plan, err := planStack(ctx, silent, node, stack, &o)
	if err == nil {
		err = plan.checkByManagers(ctx)
	}
	return errors.Join(found, cmp.Or(err, errors.New("nothing was changed")))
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
