package service

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state/egress"
)

// readEgress returns nil if there is nothing to show, and for a user who may not read the service's logs.
func readEgress(ctx context.Context, manager api.Client, service string) (*api.Egress, error) {
	e, err := manager.Egress(ctx, service)
	switch {
	case api.StatusOf(err) == http.StatusForbidden:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("ask what the service was refused: %w", err)
	case !e.IsLimited() && len(e.Machine) == 0:
		return nil, nil
	}
	return &e, nil
}

// printMachinePorts prints the ports of their own machines for which a service's tasks lack an entry.
func printMachinePorts(p *command.Program, ports []api.MachinePort, remedy string) {
	var refused, open []api.MachinePort
	for _, port := range ports {
		if port.StillOpen {
			open = append(open, port)
		} else {
			refused = append(refused, port)
		}
	}

	if len(refused) > 0 {
		fmt.Fprintf(p.Out, "The service was refused %s of its own machine.\n", api.MachinePortsText(refused))
	}
	if len(open) > 0 {
		fmt.Fprintf(p.Out, "The service uses %s of its own machine, which its next deploy closes.\n",
			api.MachinePortsText(open))
	}
	fmt.Fprintf(p.Out, "If it needs that, %s.\n", remedy)
}

// printEgress prints a service's list and its refusals, and then the entries that would allow them, as lines of YAML.
// remedy is for the ports of its machine.
func printEgress(p *command.Program, e *api.Egress, remedy string) error {
	if len(e.Machine) > 0 {
		printMachinePorts(p, e.Machine, remedy)
		if !e.IsLimited() {
			return nil
		}
		fmt.Fprintln(p.Out)
	}

	if e.List == egress.None {
		fmt.Fprintln(p.Out, "Egress list: empty, so nothing outside the swarm is allowed")
	} else if e.List != "" {
		fmt.Fprintf(p.Out, "Egress list: %s\n", strings.ReplaceAll(e.List, ",", ", "))
	}
	if e.PublicOnly {
		fmt.Fprintln(p.Out, "An admin has confined this stack to public addresses.")
	}
	if e.OnHold {
		fmt.Fprintf(p.Out, "On hold: %s.\n", api.WhyOnHold)
	}
	if len(e.Unanswered) > 0 {
		p.Warn([]string{"warning: refusals may be missing, because these nodes have not answered: " +
			strings.Join(e.Unanswered, ", ")})
	}
	if len(e.Refused) == 0 {
		which := "No destination"
		if slices.ContainsFunc(e.Machine, func(port api.MachinePort) bool { return !port.StillOpen }) {
			which = "No other destination"
		}
		fmt.Fprintln(p.Out, which, "was refused.")
		return nil
	}
	rows := [][]string{{"DESTINATION", "PROTOCOL", "COUNT", "LAST"}}
	var entries []string
	for _, r := range e.Refused {
		to := destinationText(r, e.PublicOnly)
		rows = append(rows, []string{to, r.Protocol, fmt.Sprint(r.Count), output.Ago(r.Last)})
		if r.Entry != "" {
			entries = append(entries, r.Entry)
		}
	}
	if err := printRows(p, "Refused", rows); err != nil || len(entries) == 0 {
		return err
	}
	fmt.Fprintln(p.Out, "\nAdd those that the service needs to x-egress:")
	slices.Sort(entries)
	for _, entry := range slices.Compact(entries) {
		fmt.Fprintf(p.Out, "      - %s\n", strconv.Quote(entry))
	}
	return nil
}

// destinationText adds a name's address, and says if the confinement has caused the refusal.
func destinationText(r api.RefusedDestination, confined bool) string {
	text := r.Host
	if r.Port != 0 {
		text = net.JoinHostPort(r.Host, fmt.Sprint(r.Port))
	}
	if r.Addr != "" {
		text += " at " + r.Addr
	}
	if confined && r.Private {
		text += " (not public)"
	}
	return text
}
