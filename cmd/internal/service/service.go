package service

import (
	"cmp"
	"context"
	"fmt"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// Command is `service`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "service", Usage: "Create, change, show and delete services",
		Subcommands: []*cli.Command{
			createCommand(p), ExecCommand(p), explainCommand(p), inspectCommand(p), logsCommand(p),
			listCommand(p), portForwardCommand(p), psCommand(p), rebalanceCommand(p), restartCommand(p),
			removeCommand(p), rollbackCommand(p), runCommand(p), ScaleCommand(p), statsCommand(p),
			topCommand(p), updateCommand(p),
		},
	}
}

func createCommand(p *command.Program) *cli.Command {
	o := newServiceOptions()
	return &cli.Command{
		Name: "create", Usage: "Run an image as a service", ArgsUsage: "IMAGE [COMMAND] [ARG...]",
		Flags: append(o.commonFlags(), o.createFlags()...),
		Action: func(c *cli.Context) error {
			if err := command.MinArgs(c, 1); err != nil {
				return err
			}
			o.image, o.args = c.Args().First(), c.Args().Tail()
			p.NoteStrayFlags(c)
			return createService(c, p, o)
		},
	}
}

func createService(c *cli.Context, p *command.Program, o *serviceOptions) error {
	node, err := p.Client()
	if err != nil {
		return err
	}
	if err := checkMounts(p, Machine(p), o.mounts.Value()); err != nil {
		return err
	}
	spec, err := o.spec(c.Context, node, c.IsSet)
	if err != nil {
		return err
	}
	keepUnnamed(&spec)
	if _, err := CheckSites(c.Context, node, nil, spec); err != nil {
		return err
	}
	printNote(p, EngineSocketNote(c.Context, p, node, &spec))
	if err := addSiteDefaults(c.Context, node, &spec, c.IsSet); err != nil {
		return err
	}
	if err := fitAddresses(c.Context, node, &spec); err != nil {
		return err
	}
	var create swarm.ServiceCreateOptions
	if o.registryAuth {
		if create.EncodedRegistryAuth, err = image.RegistryAuth(o.image); err != nil {
			return err
		}
	}
	if !o.noResolveImage {
		if err := pinImage(c.Context, p, node, &spec, nil, &create.EncodedRegistryAuth); err != nil {
			return err
		}
	}
	if err := converge.Check(c.Context, node, o.detach); err != nil {
		return err
	}
	made, err := node.ServiceCreate(c.Context, spec, create)
	if err != nil {
		return err
	}
	p.Warn(made.Warnings)
	fmt.Fprintln(p.Out, made.ID)
	return o.finish(c.Context, p, node, made.ID, spec)
}

func updateCommand(p *command.Program) *cli.Command {
	o := newServiceOptions()
	return &cli.Command{
		Name: "update", Usage: "Change a service, and replace its tasks if necessary", ArgsUsage: "SERVICE",
		Flags: append(o.commonFlags(), o.updateFlags()...),
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			return updateService(c, p, o, c.Args().First())
		},
	}
}

func updateService(c *cli.Context, p *command.Program, o *serviceOptions, name string) error {
	node, err := p.Client()
	if err != nil {
		return err
	}
	if o.rollBack {
		if err := rollbackAlone(c); err != nil {
			return err
		}
		return rollBack(c.Context, p, node, name, o.detach, o.quiet)
	}
	if err := checkMounts(p, Machine(p), o.mounts.Value()); err != nil {
		return err
	}
	service, err := NamesHere(p, node).service(c.Context, name)
	if err != nil {
		return err
	}
	had := service.Spec.TaskTemplate
	had.ContainerSpec = new(pointer.Value(had.ContainerSpec)) // the change is made in place
	change := specChange{o: o, set: c.IsSet, node: node, spec: &service.Spec}
	if err := change.apply(c.Context); err != nil {
		return err
	}
	if err := fitAddresses(c.Context, node, &service.Spec); err != nil {
		return err
	}
	if c.IsSet("web-add") {
		if _, err := CheckSites(c.Context, node, nil, service.Spec); err != nil {
			return err
		}
	}
	if c.IsSet("mount-add") {
		printNote(p, EngineSocketNote(c.Context, p, node, &service.Spec))
	}
	update := swarm.ServiceUpdateOptions{RegistryAuthFrom: swarm.RegistryAuthFromSpec}
	if o.registryAuth {
		ref := pointer.Value(service.Spec.TaskTemplate.ContainerSpec).Image
		if update.EncodedRegistryAuth, err = image.RegistryAuth(ref); err != nil {
			return err
		}
	}
	if c.IsSet("image") && !o.noResolveImage {
		if err := pinImage(c.Context, p, node, &service.Spec, &had, &update.EncodedRegistryAuth); err != nil {
			return err
		}
	}
	if err := converge.Check(c.Context, node, o.detach); err != nil {
		return err
	}
	done, err := node.ServiceUpdate(c.Context, service.ID, service.Version, service.Spec, update)
	if err != nil {
		return err
	}
	p.Warn(append(change.warnings, done.Warnings...))
	fmt.Fprintln(p.Out, name)
	return o.finish(c.Context, p, node, service.ID, service.Spec)
}

// finish waits for a service that was created or updated, and says where its new sites are.
func (o *serviceOptions) finish(ctx context.Context, p *command.Program, node *client.Client, id string,
	spec swarm.ServiceSpec) error {
	spec.Name = cmp.Or(spec.Name, "The service")
	sitesAreDue := !o.quiet && o.web.Len() > 0
	if !o.detach {
		serving := func(show output.Display) { sitesAreDue = sitesAreDue && !ShowSites(ctx, show, node, spec) }
		what := converge.Options{Change: api.AfterUpdate, Quiet: o.quiet, OwnSpec: true, Serving: serving}
		if err := converge.Wait(ctx, p, node, id, what); err != nil {
			return err
		}
	}

	if sitesAreDue {
		PrintSites(ctx, p.Err, node, spec)
	}
	return nil
}

func removeCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Delete services, and stop their tasks",
		ArgsUsage: "SERVICE [SERVICE...]",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.ForEachName(c.Args().Slice(), func(typed string) error {
				name, err := NamesHere(p, node).Full(c.Context, typed)
				if err != nil {
					return err
				}
				return suggestIfMissing(c.Context, node, name, node.ServiceRemove(c.Context, name))
			})
		}),
	}
}

// printNote prints a note, unless it is empty.
func printNote(p *command.Program, text string) {
	if text != "" {
		fmt.Fprintln(p.Err, "note:", text)
	}
}
