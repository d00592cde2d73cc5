package node

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/state"
)

const nodeTable = "table {{.ID}} {{if .Self}}*{{else}} {{ end }}" +
	"\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}"

// Command is `node`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "node", Usage: "Add, show, change, reboot and remove the swarm's nodes",
		Subcommands: []*cli.Command{
			enroll.Command(p), demoteCommand(p), inspectCommand(p), listCommand(p), logsCommand(p), promoteCommand(p),
			psCommand(p), rebootCommand(p), removeCommand(p), updateCommand(p),
		},
	}
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show all nodes",
		Flags: list.Flags("Print only the IDs"),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			nodes, err := node.NodeList(c.Context, swarm.NodeListOptions{Filters: list.Filter.Value()})
			if err != nil {
				return err
			}
			self := ""
			if len(nodes) > 0 && !list.Quiet {
				info, err := node.Info(c.Context)
				if err != nil {
					return err
				}
				self = info.Swarm.NodeID
			}
			var paths map[string]string
			if strings.Contains(list.Format, ".Way") { // it takes some time
				if paths, err = pathsFrom(c.Context, node, ""); err != nil {
					return err
				}
			}
			return printNodes(p, &list, nodes, self, paths)
		}),
	}
}

func printNodes(
	p *command.Program, list *command.ListFlags, nodes []swarm.Node, self string, paths map[string]string,
) error {
	sort.Slice(nodes, func(i, j int) bool {
		return sortorder.NaturalLess(nodes[i].Description.Hostname, nodes[j].Description.Hostname)
	})
	header := &Row{Header: formatter.SubHeaderContext{
		"ID":            "ID",
		"Self":          "",
		"Hostname":      "HOSTNAME",
		"Status":        formatter.StatusHeader,
		"Availability":  "AVAILABILITY",
		"ManagerStatus": "MANAGER STATUS",
		"EngineVersion": "ENGINE VERSION",
		"TLSStatus":     "TLS STATUS",
		"Version":       "MESHSWARM",
		"Problem":       "PROBLEM",
		"Way":           "WAY",
		"Addr":          "ADDRESS",
	}}
	table, setting, newest := nodeTable, "nodesFormat", NewestLevel(nodes)
	if len(slices.CompactFunc(slices.Clone(nodes), sameName)) < len(nodes) {
		table, setting = table+"\t{{.Addr}}", ""
	}
	if !SameVersion(nodes) {
		table, setting = table+"\t{{.Version}}", ""
	}
	if anyProblem(nodes) {
		table, setting = table+"\t{{.Problem}}", ""
	}
	return output.Table(list.Formatter(p, table, setting), header, nodes, func(n swarm.Node) formatter.SubContext {
		return &Row{n: n, self: self, newest: newest, path: paths[n.ID]}
	})
}

func sameName(a, b swarm.Node) bool { return a.Description.Hostname == b.Description.Hostname }

// Row has the columns of node ls; its methods are the fields of --format.
type Row struct {
	formatter.HeaderContext
	n    swarm.Node
	self string
	// newest is the highest level that a node's program supports.
	newest int
	path   string
}

// NewRow returns the row of a node. newest is the highest level among all nodes.
func NewRow(n swarm.Node, newest int) *Row { return &Row{n: n, newest: newest} }

// MarshalJSON implements json.Marshaler: an object of all columns, without Way unless the paths were probed.
func (r *Row) MarshalJSON() ([]byte, error) {
	all, err := formatter.MarshalJSON(r)
	if err != nil || r.path != "" {
		return all, err
	}
	var columns map[string]any
	if err := json.Unmarshal(all, &columns); err != nil {
		return nil, err
	}
	delete(columns, "Way")
	return json.Marshal(columns)
}

// ID and the other methods are the columns.
func (r *Row) ID() string            { return r.n.ID }
func (r *Row) Self() bool            { return r.n.ID == r.self }
func (r *Row) Hostname() string      { return r.n.Description.Hostname }
func (r *Row) Status() string        { return formatter.PrettyPrint(r.n.Status.State) }
func (r *Row) Availability() string  { return formatter.PrettyPrint(r.n.Spec.Availability) }
func (r *Row) EngineVersion() string { return r.n.Description.Engine.EngineVersion }

// Addr is the address that the node advertises.
func (r *Row) Addr() string { return r.n.Status.Addr }

// Way is how the node that answers reaches this one.
func (r *Row) Way() string { return r.path }

// Version is the node's version of meshswarm.
func (r *Row) Version() string { return nodeVersion(r.n, r.newest) }

// ManagerStatus is empty for a worker.
func (r *Row) ManagerStatus() string {
	switch m := r.n.ManagerStatus; {
	case m == nil:
		return ""
	case m.Leader:
		return "Leader"
	default:
		return formatter.PrettyPrint(m.Reachability)
	}
}

// TLSStatus says whether the node has a certificate of the swarm's current CA.
func (r *Row) TLSStatus() string {
	if r.n.Description.TLSInfo.TrustRoot == "" {
		return "Unknown"
	}
	return "Ready"
}

func psCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ps", Usage: "Show the tasks of this node, or of others", ArgsUsage: "[NODE...]",
		Flags: append(list.Flags("Print only the IDs"), list.TruncFlag(), list.ResolveFlag()),
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			names := c.Args().Slice()
			if len(names) == 0 {
				names = []string{"self"}
			}
			var tasks []swarm.Task
			var failures []error
			for _, name := range names {
				found, err := nodeTasks(c.Context, node, &list, name)
				if client.IsErrConnectionFailed(err) {
					return err
				}
				if err != nil {
					failures = append(failures, err)
				}
				tasks = append(tasks, found...)
			}
			if len(failures) == 0 || len(tasks) > 0 {
				failures = append(failures, service.PrintTasks(c.Context, p, node, &list, tasks))
			}
			return errors.Join(failures...)
		}),
	}
}

func nodeTasks(ctx context.Context, node *client.Client, list *command.ListFlags, name string) ([]swarm.Task, error) {
	id, err := command.NodeID(ctx, node, name)
	if err != nil {
		return nil, err
	}
	found, _, err := node.NodeInspectWithRaw(ctx, id)
	if err != nil {
		return nil, err
	}
	filter := list.Filter.Value()
	filter.Add("node", found.ID)
	return node.TaskList(ctx, swarm.TaskListOptions{Filters: filter})
}

// Problem is why a node accepts no tasks at present; "" if it accepts them.
func (r *Row) Problem() string { return problem(r.n) }

func problem(n swarm.Node) string {
	if health.WithoutTasks(&n) {
		return ""
	}
	return n.Status.Message
}

// anyProblem reports whether node ls needs the column for problems.
func anyProblem(nodes []swarm.Node) bool {
	return slices.ContainsFunc(nodes, func(n swarm.Node) bool { return problem(n) != "" })
}

// nodeVersion is the version of meshswarm that a node runs, for users. newest is the highest level among the nodes.
func nodeVersion(n swarm.Node, newest int) string {
	program := state.ProgramOf(n.Description)
	switch {
	case program.Version == "":
		return "older"
	case program.Level < newest:
		return program.Version + " (older)"
	}
	return program.Version
}

// NewestLevel returns the highest feature level among the nodes.
func NewestLevel(nodes []swarm.Node) (newest int) {
	for _, n := range nodes {
		newest = max(newest, state.ProgramOf(n.Description).Level)
	}
	return newest
}

// SameVersion reports whether all nodes run the same version.
func SameVersion(nodes []swarm.Node) bool {
	newest := NewestLevel(nodes)
	return !slices.ContainsFunc(nodes,
		func(n swarm.Node) bool { return nodeVersion(n, newest) != nodeVersion(nodes[0], newest) })
}

// What dataOn warns of.
const (
	forDrain   = true
	forRemoval = false
)

// dataOn returns warnings about the data that exists only on one node. It returns none if the manager cannot be asked.
// For a volume that the drain moves by itself, it returns only a note.
func dataOn(ctx context.Context, node *client.Client, name string, draining bool) (warnings []string) {
	stats, err := api.New(node).Stats(ctx)
	if err != nil || len(stats.Volumes)+len(stats.VolumeSets)+len(stats.Paths) == 0 {
		return nil
	}
	id, err := command.NodeID(ctx, node, name)
	if err != nil {
		return nil
	}
	n, _, err := node.NodeInspectWithRaw(ctx, id)
	if err != nil {
		return nil
	}
	if draining && n.Status.State != swarm.NodeStateDown {
		for _, s := range slices.Clone(stats.VolumeSets) {
			if s.Holder == n.ID && health.DrainMoves(s) {
				note := health.OneLine("volume " + s.Name() + " is replicated, so the drain moves it")
				warnings = append(warnings, "note: "+name+": "+note)
				stats = withoutSet(stats, s)
			}
		}
	}
	for _, text := range health.DataOfNode(&n, stats) {
		warnings = append(warnings, "WARNING: "+name+": "+text)
	}
	return warnings
}

// withoutSet removes a set and its volumes from stats.
func withoutSet(stats api.Stats, set *state.VolumeSet) api.Stats {
	stats.VolumeSets = slices.DeleteFunc(stats.VolumeSets, func(s *state.VolumeSet) bool { return s == set })
	stats.Volumes = slices.DeleteFunc(stats.Volumes, func(v state.ServiceVolume) bool {
		return slices.Contains(set.Volumes, v.Name)
	})
	return stats
}
