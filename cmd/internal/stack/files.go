package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/project"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// projectFiles is what a command knows about the files that a project's services mount.
type projectFiles struct {
	// paths is what has become of the project's paths, once the Compose files are read.
	paths project.Report
	// recordedPaths is what earlier deploys have made of them.
	recordedPaths map[string]state.PathRecord
	// removeLeftovers is --remove-leftovers.
	removeLeftovers bool
	// missedEdits are the warnings of files that do not arrive. They are repeated at the end.
	missedEdits []string
}

// fileFlags returns the flags of deploy that are about the project's files.
func (f *projectFiles) fileFlags() []cli.Flag {
	return []cli.Flag{flags.Bool(&f.removeLeftovers, "remove-leftovers",
		"Remove the untracked files that earlier deploys have sent, and this checkout lacks")}
}

// adaptPaths asks the swarm about the project's paths, and replaces their mounts. obstacles lists what the nodes could
// not run, and unreached is why the swarm could not be asked.
func (o *Options) adaptPaths(
	ctx context.Context, p *command.Program, node *client.Client,
) (obstacles, unreached error) {
	found, unreached := project.Ask(ctx, node, o.files)
	if unreached != nil {
		return nil, unreached
	}
	usesMachine := len(o.files.Binds) > 0 || project.HasDevices(o.files)
	found.ForDeployer = usesMachine && image.DeployerScope(ctx, node) != nil
	found.Level, found.Paths = o.level, o.recordedPaths
	found.RemovesLeftovers = o.removeLeftovers
	found.TodaysDefaults = o.hasDefault(stackdefaults.ProjectPaths)
	found.GetsDevices = o.hasDefault(stackdefaults.Devices)
	found.OpenTask = func(name string) (project.TaskFiles, error) { return service.OpenFiles(ctx, p, node, name) }
	o.paths, obstacles = project.Adapt(o.files, found)
	return obstacles, nil
}

// recordedPaths returns what a stack's record says of its project paths. A deploy that has failed decides nothing.
func recordedPaths(history []state.Deploy) map[string]state.PathRecord {
	for _, d := range slices.Backward(history) {
		if d.Outcome != state.DeployFailed && d.Record != nil {
			return d.Record.Paths
		}
	}
	return nil
}

// nextPaths returns the project paths for the stack's record. `deploy STACK SERVICE` decides only about its own.
func (o *Options) nextPaths() map[string]state.PathRecord {
	if !feature.CheckoutFiles.At(o.level) {
		return nil
	}

	paths := map[string]state.PathRecord{}
	maps.Copy(paths, o.recordedPaths)
	for path, record := range o.paths.Paths {
		isDeployed := func(b compose.Bind) bool { return b.Path == path && o.chosen[b.Service] }
		if o.chosen == nil || slices.ContainsFunc(o.files.Binds, isDeployed) {
			paths[path] = record
		}
	}
	return paths
}

// checkFiles refuses the changes of files that cannot arrive.
func (o *Options) checkFiles() error {
	var refusals []error
	for _, c := range o.paths.Files {
		if o.mountsPath(c) {
			refusals = append(refusals, c.Refusal)
		}
	}
	return errors.Join(refusals...)
}

// explainPaths prints what becomes of the project's paths. invalid is the error in the Compose files, if they have one.
func (o *Options) explainPaths(p *command.Program, invalid, obstacles error) {
	for _, note := range o.paths.Notes {
		o.note(p, "%s", note)
	}
	for _, warning := range o.paths.Warnings {
		fmt.Fprintln(p.Err, "warning:", output.OneLine(warning))
	}
	for _, c := range o.paths.Conversions {
		if o.DryRun && invalid == nil && obstacles == nil {
			fmt.Fprintf(p.Out, "%-6s  %-7s  %s\n", c.Do, "path", output.OneLine(c.Path+": "+c.Text))
		} else if !c.Known && (invalid != nil || obstacles == nil) { // it may explain an error in the files
			o.note(p, "%s: %s", c.Path, c.Text)
		}
	}
}

// uploadFiles gives the swarm the project's files that are too large for secrets.
func uploadFiles(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options) error {
	for _, u := range o.paths.Uploads {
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
