package volume

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/spelling"
)

const volumeTable = "table {{.Driver}}\t{{.Name}}\t{{.Node}}\t{{.Size}}"

// Command is `volume`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "volume", Usage: "Manage the volumes of all nodes",
		Description: "A volume is on one node; a cluster volume follows its tasks. `docker volume` with this node's " +
			"socket shows the volumes of this node's engine only.",
		Subcommands: []*cli.Command{copyCommand(p), createCommand(p), exportCommand(p), filesCommand(p),
			importCommand(p), inspectCommand(p), listCommand(p), moveCommand(p),
			pruneCommand(p),
			removeCommand(p), withAll(p, restoreCommand(p)), snapshotCommand(p), snapshotsCommand(p),
			updateCommand(p)},
	}
}

// warnOfNodes prints a warning for each node that has not answered.
func warnOfNodes(p *command.Program, list api.VolumeList) {
	for _, w := range list.Warnings {
		fmt.Fprintln(p.Err, "WARNING: "+w)
	}
}

// suggestVolume returns " (did you mean …?)" if a request has failed because no volume has that name, or "". Users of
// Compose leave out the name of the stack.
func suggestVolume(ctx context.Context, node *client.Client, name string, err error) string {
	if api.StatusOf(err) != http.StatusNotFound {
		return ""
	}
	list, _ := api.New(node).Volumes(ctx, filters.NewArgs()) // without the list, there is no hint
	var all, inStacks []string
	for _, v := range list.Volumes {
		all = append(all, v.Name)
		if strings.HasSuffix(v.Name, "_"+name) && !slices.Contains(inStacks, v.Name) {
			inStacks = append(inStacks, v.Name)
		}
	}
	switch {
	case slices.Contains(all, name):
		return ""
	case len(inStacks) > 0:
		return " (did you mean " + strings.Join(inStacks, " or ") + "?)"
	}
	return spelling.DidYouMean("", name, all)
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	var cluster bool
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show the volumes of all nodes",
		Description: "Filters: dangling, driver, label, name, and node.",
		Flags: append(list.Flags("Print only the names"),
			flags.Bool(&cluster, "cluster", "Show only cluster volumes, with their own columns")),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			read := api.New(node).VolumesWithSizes
			if list.Quiet || cluster {
				read = api.New(node).Volumes
			}
			got, err := read(c.Context, list.Filter.Value())
			warnOfNodes(p, got)
			if err != nil {
				return err
			}
			table, setting := volumeTable, "volumesFormat"
			if slices.ContainsFunc(got.Volumes, func(v api.SwarmVolume) bool { return v.Set != nil }) {
				table += "\t{{.Copies}}"
			}
			stores := func(v api.SwarmVolume) bool { return v.Set != nil && v.Set.Status.Stored > 0 }
			if slices.ContainsFunc(got.Volumes, stores) {
				table += "\t{{.Snapshots}}"
			}
			names := nodeNames(c.Context, node)
			if cluster {
				table, setting = clusterTable, ""
				got.Volumes = slices.DeleteFunc(got.Volumes,
					func(v api.SwarmVolume) bool { return v.ClusterVolume == nil })
			}
			if list.Quiet && list.Format == "" {
				for i, v := range got.Volumes {
					if i == 0 || got.Volumes[i-1].Name != v.Name {
						fmt.Fprintln(p.Out, v.Name)
					}
				}
				return nil
			}
			header := &volumeRow{Header: formatter.SubHeaderContext{
				"Name":         "VOLUME NAME",
				"Driver":       formatter.DriverHeader,
				"Scope":        formatter.ScopeHeader,
				"Node":         "NODE",
				"NodeID":       "NODE ID",
				"Mountpoint":   "MOUNTPOINT",
				"Labels":       formatter.LabelsHeader,
				"CreatedAt":    formatter.CreatedAtHeader,
				"UsedBy":       "USED BY",
				"Size":         formatter.SizeHeader,
				"Copies":       "COPIES",
				"Snapshots":    "SNAPSHOTS",
				"Group":        "GROUP",
				"Availability": "AVAILABILITY",
				"Status":       "STATUS",
			}}
			return output.Table(list.Formatter(p, table, setting), header, got.Volumes,
				func(v api.SwarmVolume) formatter.SubContext { return &volumeRow{v: v, names: names} })
		}),
	}
}

// volumeRow has the columns of volume ls; its methods are the fields of --format.
type volumeRow struct {
	formatter.HeaderContext
	v     api.SwarmVolume
	names func(id string) string
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *volumeRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *volumeRow) Name() string             { return r.v.Name }
func (r *volumeRow) Driver() string           { return r.v.Driver }
func (r *volumeRow) Scope() string            { return r.v.Scope }
func (r *volumeRow) Mountpoint() string       { return r.v.Mountpoint }
func (r *volumeRow) Labels() string           { return output.JoinLabels(r.v.Labels) }
func (r *volumeRow) Label(name string) string { return r.v.Labels[name] }
func (r *volumeRow) CreatedAt() string        { return r.v.CreatedAt }
func (r *volumeRow) NodeID() string           { return r.v.NodeID }
func (r *volumeRow) UsedBy() string           { return strings.Join(r.v.UsedBy, ",") }
func (r *volumeRow) Node() string {
	if r.v.Away {
		return r.v.Node + " (away)"
	}
	return r.v.Node
}

func inspectCommand(p *command.Program) *cli.Command {
	var format, on string
	return &cli.Command{
		Name: "inspect", Usage: "Show the details of volumes, on all nodes that have them",
		ArgsUsage: "VOLUME [VOLUME...]",
		Flags: []cli.Flag{flags.String(&format, "format,f", command.InspectUsage),
			flags.String(&on, "node", "Show only the volume on this node")},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			f := filters.NewArgs()
			if on != "" {
				f.Add("node", on)
			}
			all, err := api.New(node).Volumes(c.Context, f)
			warnOfNodes(p, all)
			if err != nil {
				return err
			}
			var keys []string // one for each node that has it
			found := map[string]api.SwarmVolume{}
			for _, name := range c.Args().Slice() {
				missing := true
				for _, v := range all.Volumes {
					if v.Name == name {
						key := name + " " + v.NodeID
						keys, found[key], missing = append(keys, key), v, false
					}
				}
				if missing {
					keys = append(keys, name)
				}
			}
			return p.Inspect(keys, format, false, func(key string) (any, []byte, error) {
				v, there := found[key]
				if !there {
					return nil, nil, fmt.Errorf("no such volume: %s", key)
				}
				raw, err := json.Marshal(v)
				return v, raw, err
			})
		}),
	}
}

func createCommand(p *command.Program) *cli.Command {
	var on string
	driver := "local"
	labels := opts.NewListOpts(opts.ValidateLabel)
	options := opts.NewMapOpts(nil, nil)
	flags := []cli.Flag{
		flags.String(&driver, "driver,d", "Driver that provides the volume"),
		flags.List(&labels, "label", "Label of the volume (key=value)"),
		flags.String(&on, "node", "Node for the volume (default: the one that receives the command)"),
		flags.Var(options, "opt,o", "Option of the driver (key=value)"),
	}
	cluster := newClusterVolume()
	flags = append(flags, cluster.flags()...)
	return &cli.Command{
		Name: "create", Usage: "Create a volume on a node, or a cluster volume", ArgsUsage: "[VOLUME]",
		Description: "Services create their volumes themselves. If you create and fill one first, their tasks run on " +
			"its node. With any flag for cluster volumes it becomes one: storage of a CSI plugin (--driver) that " +
			"follows its tasks.",
		Flags: flags,
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}
			if cluster.given(c) {
				if on != "" {
					return errors.New("a cluster volume does not belong to a node: leave out --node")
				}
				spec, err := cluster.spec()
				if err != nil {
					return err
				}
				made, err := node.VolumeCreate(c.Context, volume.CreateOptions{
					Name: c.Args().First(), Driver: driver, DriverOpts: options.GetAll(),
					Labels: opts.ConvertKVStringsToMap(labels.GetSlice()), ClusterVolumeSpec: spec,
				})
				if err != nil {
					return err
				}
				fmt.Fprintln(p.Out, made.Name)
				return nil
			}
			if on == "" {
				info, err := node.Info(c.Context)
				if err != nil {
					return err
				}
				on = info.Swarm.NodeID
			}
			made, err := api.New(node).CreateVolume(c.Context, on, volume.CreateOptions{
				Name: c.Args().First(), Driver: driver, DriverOpts: options.GetAll(),
				Labels: opts.ConvertKVStringsToMap(labels.GetSlice()),
			})
			if err != nil {
				return err
			}
			fmt.Fprintln(p.Out, made.Name)
			return nil
		}),
	}
}

func removeCommand(p *command.Program) *cli.Command {
	var force bool
	var on string
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Delete volumes, with their data",
		ArgsUsage: "VOLUME [VOLUME...]",
		Description: "A volume cannot be removed while a container uses it. --force deletes the data of a service " +
			"that has no task there now, and also the containers of its ended tasks, with their logs.\n" +
			"With VOLUME@NODE or PATH@NODE, --force gives up a lost node's own data, or a path that has vanished. " +
			"It never deletes a path of a machine.",
		Flags: []cli.Flag{
			flags.Bool(&force, "force,f", "Also remove the data of a service that exists, and snapshots"),
			flags.String(&on, "node", "Node to remove it from, if several have a volume of this name"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.ForEachName(c.Args().Slice(), func(name string) error {
				err := withRef(name, "", func(name string) error {
					return api.New(node).RemoveVolume(c.Context, name, on, force)
				})
				if hint := suggestVolume(c.Context, node, name, err); hint != "" {
					return fmt.Errorf("%w%s", err, hint)
				}
				return err
			})
		}),
	}
}

func pruneCommand(p *command.Program) *cli.Command {
	var all, force bool
	filter := flags.NewFilterOption()
	return &cli.Command{
		Name: "prune", Usage: "Delete unused volumes, on all nodes",
		Flags: []cli.Flag{
			flags.Bool(&all, "all,a", "Also delete named volumes, except those of existing services"),
			flags.Var(&filter, "filter", `Delete only what matches ("label=<label>", "node=<node>")`),
			flags.Bool(&force, "force,f", "Do not ask"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			f, what := filter.Value(), "anonymous volumes not used by at least one container"
			if all {
				f.Add("all", "true")
				what = "volumes not used by at least one container or service"
			}
			if !force {
				if yes, err := p.Confirm("WARNING! This will remove all " + what + ", on all nodes."); !yes {
					return err
				}
			}
			got, err := api.New(node).PruneVolumes(c.Context, f)
			warnOfNodes(p, got)
			if err != nil {
				return err
			}
			if len(got.Volumes) > 0 {
				fmt.Fprintln(p.Out, "Deleted Volumes:")
				for _, v := range got.Volumes {
					fmt.Fprintf(p.Out, "%s (%s)\n", v.Name, v.Node)
				}
				fmt.Fprintln(p.Out)
			}
			fmt.Fprintln(p.Out, "Total reclaimed space:", units.HumanSize(float64(got.SpaceReclaimed)))
			return nil
		}),
	}
}
