package access

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

const auditTable = "table {{.Time}}\t{{.Who}}\t{{.From}}\t{{.Node}}\t{{.Action}}\t{{.Object}}\t{{.Result}}"

func logCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	tail := uint64(100)
	return &cli.Command{
		Name: "log", Usage: "Show who has changed what, and when", ArgsUsage: "[NODE...]",
		Description: "Each node records the changes that were requested at it. Without a node, the command merges " +
			"the logs of all managers. \"self\" is the node that the command connects to.",
		Flags: []cli.Flag{
			flags.String(&list.Format, "format", command.FormatUsage),
			flags.Uint(&tail, "tail,n", "Number of recent entries to print, 0 for all"),
		},
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			nodes, err := auditedNodes(c.Context, node, c.Args().Slice())
			if err != nil {
				return err
			}
			rows, complete := readAudit(c.Context, p, node, nodes, min(tail, 1<<30))
			header := &auditRow{Header: formatter.SubHeaderContext{
				"Time": "TIME", "Who": "WHO", "From": "FROM", "Via": "VIA", "Node": "NODE", "Action": "ACTION",
				"Object": "OBJECT", "Result": "RESULT",
			}}
			if len(rows) > 0 || complete {
				err = output.Table(list.Formatter(p, auditTable, ""), header, rows,
					func(r auditRow) formatter.SubContext { return &r })
			}
			if err == nil && !complete {
				err = &command.StatusError{Code: 1}
			}
			return err
		}),
	}
}

// auditedNode is a node whose log is read.
type auditedNode struct{ id, name string }

// auditedNodes returns the nodes that are named, or else all managers.
func auditedNodes(ctx context.Context, node *client.Client, names []string) (nodes []auditedNode, err error) {
	for _, name := range names {
		nodes = append(nodes, auditedNode{name, name})
	}
	if len(nodes) > 0 {
		_, err := node.Ping(ctx)
		return nodes, err
	}
	managers, err := node.NodeList(ctx, swarm.NodeListOptions{Filters: filters.NewArgs(filters.Arg("role", "manager"))})
	for _, n := range managers {
		nodes = append(nodes, auditedNode{n.ID, n.Description.Hostname})
	}
	return nodes, err
}

// readAudit merges the last entries of the nodes' audit logs, oldest first. If a node cannot be read, it prints the
// error, and complete is false.
func readAudit(
	ctx context.Context, p *command.Program, node *client.Client, nodes []auditedNode, tail uint64,
) (rows []auditRow, complete bool) {
	last := ""
	if tail > 0 {
		last = fmt.Sprint(tail)
	}
	var failures []string
	for _, n := range nodes {
		entries, err := api.New(node).Audit(ctx, n.id, last)
		if err != nil && !slices.Contains(failures, p.DescribeError(err)) {
			failures = append(failures, p.DescribeError(err))
			fmt.Fprintf(p.Err, "the entries of %s are missing: %s\n", n.name, p.DescribeError(err))
		}
		for _, e := range entries {
			rows = append(rows, auditRow{e: e.Printable(), node: n.name})
		}
	}
	slices.SortStableFunc(rows, func(a, b auditRow) int { return a.e.Time.Compare(b.e.Time) })
	if tail > 0 {
		rows = rows[max(0, len(rows)-int(tail)):]
	}
	return rows, failures == nil
}

// auditRow has the columns of access log; its methods are the fields of --format.
type auditRow struct {
	formatter.HeaderContext
	e    access.Entry
	node string
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *auditRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *auditRow) Time() string   { return r.e.Time.Local().Format(time.RFC3339) }
func (r *auditRow) Who() string    { return r.e.Who }
func (r *auditRow) Via() string    { return r.e.Via }
func (r *auditRow) Node() string   { return r.node }
func (r *auditRow) Action() string { return r.e.Action }
func (r *auditRow) Object() string { return r.e.Object }

func (r *auditRow) From() string {
	if r.e.Via == access.ViaAccess {
		return r.e.From
	}
	return strings.TrimSpace(r.e.Via + " " + r.e.From)
}

func (r *auditRow) Result() string {
	switch {
	case r.e.Status == 0:
		return "requested"
	case r.e.Status < 300:
		return "ok"
	}
	return strings.ToLower(http.StatusText(r.e.Status))
}
