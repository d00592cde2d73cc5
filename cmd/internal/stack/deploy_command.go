package stack

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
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
Without --compose-file or COMPOSE_FILE it reads the files that the stack's last deploy named, or else the Compose file
here and its override. The stack remembers --env-file too.
Services are created in the order of depends_on, each when its dependencies meet their conditions.
Services with pre_start come first, and the others only when those hooks have succeeded.
The leader carries out the deploy, so Ctrl-C only stops watching. The exit code is 0 only if the deploy has succeeded.`,
		Flags: append(slices.Concat(o.sourceFlags(), o.fileFlags()),
			flags.Bool(&o.adopt, "adopt-defaults",
				"Give a stack from an earlier version today's defaults; with --dry-run, list them"),
			flags.Bool(&o.build, "build", "Also build the images that a registry has"),
			flags.Given(&detach, "detach,d", "Do not wait for the outcome"),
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
