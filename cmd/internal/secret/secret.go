// Package secret has the commands for secrets and for configs, which are the same but for their Kind.
package secret

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sort"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// Kind is the difference between the commands for secrets and those for configs. Secrets never return their
// data.
type Kind struct {
	Name string // "secret", "config"
	// limit caps how much of a file is read into memory. It is above the largest content that the swarm accepts.
	limit         int64
	table, pretty string
	List          func(context.Context, *client.Client, filters.Args) ([]swarm.Secret, error)
	inspect       func(context.Context, *client.Client, string) (any, []byte, error)
	Create        func(context.Context, *client.Client, swarm.SecretSpec) (id string, err error)
	Remove        func(context.Context, *client.Client, string) error
	seeAlso       string // ends the command's summary
	driver        bool   // its value may come from a plugin
}

// Command is `secret` or `config`.
func Command(p *command.Program, k *Kind) *cli.Command {
	return &cli.Command{
		Name: k.Name, Usage: "Create, show and delete " + k.Name + "s" + k.seeAlso,
		Subcommands: []*cli.Command{createCommand(p, k), inspectCommand(p, k), listCommand(p, k), removeCommand(p, k),
			rotateCommand(p, k), command.ShareCommand(p, state.Kind(k.Name), "Those deployers can read its value.")},
	}
}

func createCommand(p *command.Program, k *Kind) *cli.Command {
	var driver, templates string
	labels := opts.NewListOpts(opts.ValidateLabel)
	own := []cli.Flag{
		flags.List(&labels, "label,l", "Labels of the "+k.Name),
		flags.String(&templates, "template-driver",
			`Template driver: "golang" fills in {{.Service.Name}} and the like for each task`),
	}
	if k.driver {
		own = append(own, flags.String(&driver, "driver,d", "Secret driver: the plugin that provides the value"))
	}
	return &cli.Command{
		Name: "create", Usage: "Create a " + k.Name + " from a file or standard input (-)", ArgsUsage: "NAME FILE|-",
		Flags: own,
		Action: func(c *cli.Context) error {
			want := 2
			if driver != "" {
				want = 1 // the plugin has the value
			}
			if err := command.ExactArgs(c, want); err != nil {
				return err
			}
			spec := swarm.SecretSpec{
				Name: c.Args().First(), Labels: opts.ConvertKVStringsToMap(labels.GetSlice())}
			if templates != "" {
				spec.Templating = &swarm.Driver{Name: templates}
			}
			var err error
			if driver != "" {
				spec.Driver = &swarm.Driver{Name: driver}
			} else if spec.Data, err = readContent(p, k, c.Args().Get(1)); err != nil {
				return err
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			id, err := k.Create(c.Context, node, spec)
			if err != nil {
				return err
			}
			fmt.Fprintln(p.Out, id)
			return nil
		},
	}
}

// readContent reads a file, or standard input for "-".
func readContent(p *command.Program, k *Kind, name string) ([]byte, error) {
	in, from := p.In, "standard input"
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in, from = f, name
	}
	data, err := io.ReadAll(io.LimitReader(in, k.limit))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", from, err)
	case len(data) == 0:
		return nil, fmt.Errorf("%s is empty: a %s needs content", from, k.Name)
	}
	if note := (compose.Machine{System: runtime.GOOS}).NoteText(data); note != "" {
		fmt.Fprintf(p.Err, "note: %s: %s\n", from, note)
	}
	return data, nil
}

func listCommand(p *command.Program, k *Kind) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show all " + k.Name + "s",
		Flags: list.Flags("Print only the IDs"),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			all, err := k.List(c.Context, node, list.Filter.Value())
			if err != nil {
				return err
			}
			sort.Slice(all, func(i, j int) bool { return sortorder.NaturalLess(all[i].Spec.Name, all[j].Spec.Name) })
			header := &contentRow{Header: formatter.SubHeaderContext{
				"ID": "ID", "Name": formatter.NameHeader, "Driver": formatter.DriverHeader, "CreatedAt": "CREATED",
				"UpdatedAt": "UPDATED", "Labels": formatter.LabelsHeader,
			}}
			return output.Table(list.Formatter(p, k.table, k.Name+"Format"), header, all,
				func(o swarm.Secret) formatter.SubContext {
					return &contentRow{o: o}
				})
		}),
	}
}

// contentRow has the columns of secret ls and config ls; its methods are the fields of --format.
type contentRow struct {
	formatter.HeaderContext
	o swarm.Secret
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *contentRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *contentRow) ID() string               { return r.o.ID }
func (r *contentRow) Name() string             { return r.o.Spec.Name }
func (r *contentRow) Driver() string           { return command.DriverName(r.o.Spec.Driver) }
func (r *contentRow) CreatedAt() string        { return output.Ago(r.o.CreatedAt) }
func (r *contentRow) UpdatedAt() string        { return output.Ago(r.o.UpdatedAt) }
func (r *contentRow) Label(name string) string { return r.o.Spec.Labels[name] }
func (r *contentRow) Labels() string           { return output.JoinLabels(r.o.Spec.Labels) }

func inspectCommand(p *command.Program, k *Kind) *cli.Command {
	var format string
	var pretty bool
	return &cli.Command{
		Name: "inspect", Usage: "Show the details of " + k.Name + "s",
		ArgsUsage: "NAME [NAME...]",
		Flags: []cli.Flag{
			flags.String(&format, "format,f", command.InspectUsage),
			flags.Bool(&pretty, "pretty", "Print a summary instead of JSON"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if pretty && format != "" {
				return errors.New("--format is incompatible with human friendly format")
			}
			if pretty {
				format = k.pretty
			}
			return p.Inspect(c.Args().Slice(), format, pretty, func(name string) (any, []byte, error) {
				return k.inspect(c.Context, node, name)
			})
		}),
	}
}

func removeCommand(p *command.Program, k *Kind) *cli.Command {
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Delete " + k.Name + "s",
		ArgsUsage: "NAME [NAME...]",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.ForEachName(c.Args().Slice(), func(name string) error { return k.Remove(c.Context, node, name) })
		}),
	}
}
