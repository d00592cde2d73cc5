package system

import (
	"errors"
	"fmt"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

const usageTable = "table {{.Node}}\t{{.Images}}\t{{.Containers}}\t{{.BuildCache}}\t{{.Volumes}}\t{{.Snapshots}}\t" +
	"{{.Logs}}\t{{.Raft}}\t{{.Other}}\t{{.Free}}\t{{.Reclaimable}}"

func dfCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "df", Usage: "Show what takes the disk space of each node", ArgsUsage: "[NODE...]",
		Description: "OTHER is the rest of the disk, such as the operating system. RECLAIMABLE is about what " +
			"`meshswarm system prune` frees.",
		Flags: []cli.Flag{flags.String(&list.Format, "format", command.FormatUsage)},
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			nodes, err := targets(p, c, node)
			if err != nil {
				return err
			}
			var measured []answer[api.DiskUsage]
			var failures []error
			for _, a := range askAll(c.Context, nodes, api.New(node).DiskUsage) {
				if a.err != nil {
					failures = append(failures, a.err)
					continue
				}
				measured = append(measured, a)
				for _, warning := range a.value.Warnings {
					fmt.Fprintf(p.Err, "warning: %s: %s\n", a.name, warning)
				}
			}
			if len(measured) == 0 {
				return errors.Join(failures...)
			}
			if err := printUsage(list.Formatter(p, usageTable, ""), measured); err != nil {
				return err
			}
			if c.Args().Present() {
				return errors.Join(failures...)
			}
			for _, failure := range failures {
				fmt.Fprintln(p.Err, "warning:", failure)
			}
			return nil
		}),
	}
}

func printUsage(format formatter.Context, nodes []answer[api.DiskUsage]) error {
	header := &usageRow{Header: formatter.SubHeaderContext{
		"Node": "NODE", "Images": "IMAGES", "Containers": "CONTAINERS", "BuildCache": "BUILD CACHE",
		"Volumes": "VOLUMES", "Snapshots": "SNAPSHOTS", "Logs": "LOGS", "Raft": "RAFT", "Other": "OTHER",
		"Free": "FREE", "Reclaimable": "RECLAIMABLE",
	}}
	return output.Table(format, header, nodes, func(a answer[api.DiskUsage]) formatter.SubContext {
		return &usageRow{node: a.name, u: a.value}
	})
}

// usageRow has the columns of system df; its methods are the fields of --format.
type usageRow struct {
	formatter.HeaderContext
	node string
	u    api.DiskUsage
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *usageRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *usageRow) Node() string        { return r.node }
func (r *usageRow) Images() string      { return size(r.u.Images) }
func (r *usageRow) Containers() string  { return size(r.u.Containers) }
func (r *usageRow) BuildCache() string  { return size(r.u.BuildCache) }
func (r *usageRow) Volumes() string     { return size(r.u.Volumes) }
func (r *usageRow) Snapshots() string   { return size(r.u.Snapshots) }
func (r *usageRow) Logs() string        { return size(r.u.Logs) }
func (r *usageRow) Raft() string        { return size(r.u.Raft) }
func (r *usageRow) Other() string       { return size(r.u.Other) }
func (r *usageRow) Reclaimable() string { return size(r.u.Reclaimable) }

// Bytes has the same sizes as numbers, for scripts.
func (r *usageRow) Bytes() api.DiskUsage { return r.u }

func (r *usageRow) Free() string {
	var disks []string
	for _, d := range r.u.Disks {
		disks = append(disks, size(d.Free)+" of "+size(d.Size))
	}
	return strings.Join(disks, ", ")
}
