package service

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state/devices"
)

func explainCommand(p *command.Program) *cli.Command {
	var format string
	return &cli.Command{
		Name: "explain", Usage: "Explain where the tasks of a service can run, and why not elsewhere",
		ArgsUsage: "SERVICE",
		Description: "The first lines summarize the service. A table lists the tasks with problems, and another the\n" +
			"nodes: the order in which they receive new tasks (1 is next), how many tasks they run, and why they do " +
			"not fit.\n\n" +
			"\"Another task\" and the order refer to an additional replica. A replica that has data in a volume\n" +
			"waits for that volume's node instead. NEXT LOOK is when the leader checks a task again.\n\n" +
			"The last part lists what the tasks were refused: by x-egress, or on their own machines.",
		Flags: []cli.Flag{flags.String(&format, "format,f", command.InspectUsage)},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			render, err := command.InspectRenderer(format, false)
			if err != nil {
				return &command.StatusError{Code: 64, Err: err}
			}
			name, err := NamesHere(p, node).Full(c.Context, c.Args().First())
			if err != nil {
				return err
			}

			e, raw, err := readExplanation(c.Context, api.New(node), name)
			switch {
			case err != nil:
				return suggestIfMissing(c.Context, node, name, err)
			case format == "json":
				_, err := fmt.Fprintln(p.Out, string(raw))
				return err
			case render != nil:
				return render(p, e, raw)
			}
			if slices.ContainsFunc(e.Nodes, lacksDevices) {
				s, _, err := node.ServiceInspectWithRaw(c.Context, name, swarm.ServiceInspectOptions{})
				if err != nil {
					return err
				}
				wanted := slices.Concat(devices.In(s.Spec.Labels), devices.Of(&s.Spec.TaskTemplate))
				explainDevices(c.Context, e.Nodes, wanted, api.New(node).CheckNode)
			}
			if e.Egress != nil && len(e.Egress.Machine) > 0 {
				s, _, err := node.ServiceInspectWithRaw(c.Context, name, swarm.ServiceInspectOptions{})
				if err != nil {
					return err
				}
				e.machineRemedy = machineRemedy(c.Context, node, &s.Spec)
			}
			return e.print(p)
		}),
	}
}

// explanation is what the command shows. Egress is nil for most services.
type explanation struct {
	sched.Explanation
	Egress *api.Egress
	// machineRemedy is set if Egress has ports of the machine.
	machineRemedy string
}

// readExplanation also returns the explanation as JSON, with the fields that this version does not know. A deployer
// gets only Egress.
func readExplanation(ctx context.Context, manager api.Client, service string) (e explanation, raw []byte, _ error) {
	raw, refusal := manager.Explain(ctx, service)
	if refusal != nil && api.StatusOf(refusal) != http.StatusForbidden {
		return e, nil, refusal
	}
	egress, err := readEgress(ctx, manager, service)
	if err != nil || (refusal != nil && egress == nil) {
		return e, nil, cmp.Or(err, refusal)
	}
	fields := map[string]json.RawMessage{}
	if refusal == nil {
		if err := errors.Join(json.Unmarshal(raw, &e), json.Unmarshal(raw, &fields)); err != nil {
			return e, nil, fmt.Errorf("read the node's explanation: %w", err)
		}
	}
	if egress == nil {
		return e, raw, nil
	}
	e.Egress = egress
	fields["Egress"], _ = json.Marshal(egress) // plain data
	raw, err = json.Marshal(fields)
	return e, raw, err
}

func (e *explanation) print(p *command.Program) error {
	if e.Service == "" && e.Egress != nil {
		return printEgress(p, e.Egress, e.machineRemedy)
	}
	if err := printExplanation(p, &e.Explanation); err != nil || e.Egress == nil {
		return err
	}
	fmt.Fprintln(p.Out)
	return printEgress(p, e.Egress, e.machineRemedy)
}

// maxExplained is the maximum number of rows in a table for users.
const maxExplained = 100

func printExplanation(p *command.Program, e *sched.Explanation) error {
	fmt.Fprintf(p.Out, "%s (%s): %s; %s.\n", e.Service, e.Mode, progressOf(e), strings.TrimSuffix(e.Summary, "."))
	if u := e.Update; u != nil && u.State != "" {
		fmt.Fprintf(p.Out, "Update: %s (%s)\n", u.State, u.Message)
	}
	if r := e.Rebalance; r != nil {
		fmt.Fprintf(p.Out, "Rebalance: %d %s to move\n", len(r.Tasks), output.Plural(len(r.Tasks), "task"))
	}
	if len(e.Tasks) > 0 {
		rows := [][]string{{"TASK", "NODE", "STATE", "NEXT LOOK", "REASON"}}
		for _, t := range e.Tasks {
			rows = append(rows, []string{explainedTaskName(e, t), output.OrDash(t.Node), output.OrDash(string(t.State)),
				fromNow(t.Next), output.OneLine(t.Reason)})
		}
		if err := printRows(p, "Not as wanted", rows); err != nil {
			return err
		}
	}
	rows := [][]string{{"NODE", "ORDER", "SPREAD", "ITS TASKS", "ALL TASKS", "FAILURES", "REASON"}}
	for _, n := range e.Nodes {
		order := "-"
		if n.Order > 0 {
			order = fmt.Sprint(n.Order)
		}
		rows = append(rows, []string{
			cmp.Or(n.Hostname, n.ID), order, spreadOf(e.Spread, n), fmt.Sprint(n.ServiceTasks), fmt.Sprint(n.Tasks),
			fmt.Sprint(n.Failures), nodeReason(n),
		})
	}
	if len(e.Spread) == 0 {
		for i := range rows {
			rows[i] = slices.Delete(rows[i], 2, 3)
		}
	}
	return printRows(p, "Nodes", rows)
}

// printRows prints a table, up to maxExplained rows.
func printRows(p *command.Program, title string, rows [][]string) error {
	fmt.Fprintf(p.Out, "\n%s:\n", title)
	table := tabwriter.NewWriter(p.Out, 6, 1, 3, ' ', 0)
	for _, row := range rows[:min(len(rows), maxExplained+1)] {
		fmt.Fprintln(table, strings.Join(row, "\t"))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if more := len(rows) - 1 - maxExplained; more > 0 {
		fmt.Fprintf(p.Out, "… and %d more: --format json shows all\n", more)
	}
	return nil
}

// progressOf says how many of the service's tasks run.
func progressOf(e *sched.Explanation) string {
	switch e.Mode {
	case "replicated-job", "global-job":
		return fmt.Sprintf("%d of %d tasks completed, %d running", e.Completed, e.Wanted, e.Running)
	case "global":
		return fmt.Sprintf("a task runs on %d of %d nodes that should have one", e.Running, e.Wanted)
	}
	return fmt.Sprintf("%d of %d tasks run", e.Running, e.Wanted)
}

// explainedTaskName formats a task's name as service ps does.
func explainedTaskName(e *sched.Explanation, t sched.TaskExplanation) string {
	switch {
	case t.Slot != 0:
		return fmt.Sprintf("%s.%d", e.Service, t.Slot)
	case t.Node != "" || t.NodeID != "":
		return e.Service + "." + cmp.Or(t.Node, t.NodeID)
	}
	return "-"
}

// nodeReason says why a node does not fit, or that it does, and which volumes tie tasks to it.
func nodeReason(n sched.NodeExplanation) string {
	if len(n.Volumes) > 0 {
		return nodeFits(n) + "; has volume " + output.OneLine(strings.Join(n.Volumes, ", "))
	}
	return nodeFits(n)
}

func nodeFits(n sched.NodeExplanation) string {
	var against []string
	for _, f := range n.Filters {
		if !f.OK {
			against = append(against, output.OneLine(cmp.Or(f.Detail, "refused by filter "+f.Filter)))
		}
	}
	switch {
	case len(against) > 0:
		return strings.Join(against, "; ")
	case !n.Fits && n.HeldUntil != nil:
		return "accepts no new tasks because it went down repeatedly, until " + fromNow(n.HeldUntil)
	case !n.Fits:
		return "does not fit"
	}
	return "fits"
}

// spreadOf formats a node's place in the spread: "zone=a (3), row=2 (1)", each with the number of the service's tasks
// there.
func spreadOf(spread []string, n sched.NodeExplanation) string {
	var words []string
	for i, over := range spread {
		if i >= len(n.Branch) {
			break
		}
		label := over
		for _, prefix := range []string{"node.labels.", "engine.labels."} {
			label = strings.TrimPrefix(label, prefix)
		}
		word := label + "=" + n.Branch[i]
		if n.Branch[i] == "" {
			word = "no " + label
		}
		if i < len(n.BranchTasks) {
			word += fmt.Sprintf(" (%d)", n.BranchTasks[i])
		}
		words = append(words, word)
	}
	return output.OrDash(strings.Join(words, ", "))
}

// fromNow formats a time relative to now, "-" if there is none.
func fromNow(t *time.Time) string {
	if t == nil {
		return "-"
	}
	if left := time.Until(*t).Round(time.Second); left > 0 {
		return "in " + strings.ToLower(units.HumanDuration(left))
	}
	return "now"
}
