package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/spelling"
)

func updateCommand(p *command.Program) *cli.Command {
	var role, availability string
	var wait bool
	add, remove := opts.NewListOpts(opts.ValidateLabel), opts.NewListOpts(nil)
	return &cli.Command{
		Name: "update", Usage: "Change a node's role, availability or labels", ArgsUsage: "NODE",
		Flags: []cli.Flag{
			flags.String(&availability, "availability",
				`Whether it runs tasks: "active", "pause" (no new ones) or "drain"`),
			flags.List(&add, "label-add", "Set a label (key=value)"),
			flags.List(&remove, "label-rm", "Remove the label with this key"),
			flags.String(&role, "role", `New role: "worker" or "manager"`),
			flags.Bool(&wait, "wait",
				"With a drain, wait until the node's tasks have ended, and its volumes and only copies have moved"),
		},
		Action: func(c *cli.Context) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			if err := oneOf(c, "availability", availability, "active", "pause", "drain"); err != nil {
				return err
			}
			if err := oneOf(c, "role", role, "worker", "manager"); err != nil {
				return err
			}
			if wait && availability != string(swarm.NodeAvailabilityDrain) {
				return command.UsageError(c.Command.HelpName, "--wait needs --availability drain")
			}
			node, err := p.Client()
			if err != nil {
				return err
			}
			name := c.Args().First()
			var warnings []string
			if availability == string(swarm.NodeAvailabilityDrain) {
				warnings = drainWarnings(c.Context, node, name) // before the drain has stopped anything
			}

			_, err = updateNode(c, node, name, func(n *swarm.Node) (bool, error) {
				if c.IsSet("role") {
					n.Spec.Role = swarm.NodeRole(role)
				}
				if c.IsSet("availability") {
					n.Spec.Availability = swarm.NodeAvailability(availability)
					forgetRebootDrain(&n.Spec)
				}
				return true, changeNodeLabels(n, add, remove)
			})
			if err != nil {
				return err
			}
			if availability == string(swarm.NodeAvailabilityDrain) {
				p.Warn(append(warnings, dataOn(c.Context, node, name, forDrain)...))
			}
			if wait {
				if err := awaitDrain(c.Context, p, node, name); err != nil {
					return err
				}
			}
			fmt.Fprintln(p.Out, name)
			return nil
		},
	}
}

// oneOf refuses other values of a flag, if it was given.
func oneOf(c *cli.Context, flag, v string, allowed ...string) error {
	if !c.IsSet(flag) || slices.Contains(allowed, v) {
		return nil
	}
	return command.UsageError(c.Command.HelpName, "invalid value %q for flag --%s%s", v, flag,
		spelling.DidYouMean("", v, allowed))
}

// changeNodeLabels removes labels, all of which must exist, and sets others.
func changeNodeLabels(n *swarm.Node, add, remove opts.ListOpts) error {
	for _, key := range remove.GetSlice() {
		if _, there := n.Spec.Labels[key]; !there {
			return fmt.Errorf("key %s doesn't exist in node's labels", key)
		}
	}
	if n.Spec.Labels == nil {
		n.Spec.Labels = map[string]string{}
	}
	n.Spec.Labels = service.ChangeMap(n.Spec.Labels, add, remove)
	return nil
}

// updateNode reads a node ("self" is this one), changes it and sends it back, unless change returns false because
// nothing has to change.
func updateNode(c *cli.Context, node *client.Client, name string,
	change func(*swarm.Node) (bool, error)) (changed bool, err error) {
	id, err := command.NodeID(c.Context, node, name)
	if err != nil {
		return false, err
	}
	n, _, err := node.NodeInspectWithRaw(c.Context, id)
	if err != nil {
		return false, err
	}
	if changed, err = change(&n); err != nil || !changed {
		return false, err
	}
	return true, node.NodeUpdate(c.Context, n.ID, n.Version, n.Spec)
}

func promoteCommand(p *command.Program) *cli.Command {
	return roleCommand(p, "promote", "Promote workers to managers", swarm.NodeRoleManager,
		"Node %s promoted to a manager in the swarm.\n", "Node %s is already a manager.\n")
}

func demoteCommand(p *command.Program) *cli.Command {
	return roleCommand(p, "demote", "Demote managers to workers", swarm.NodeRoleWorker,
		"Manager %s demoted in the swarm.\n", "Node %s is already a worker.\n")
}

// roleCommand is a command that gives nodes a role. It stops at the first error, as the docker command does.
func roleCommand(p *command.Program, name, usage string, role swarm.NodeRole, done, already string) *cli.Command {
	return &cli.Command{
		Name: name, Usage: usage, ArgsUsage: "NODE [NODE...]",
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			some := false
			defer func() {
				if some {
					warnTwoManagers(c.Context, p, node)
				}
			}()
			for _, name := range c.Args().Slice() {
				changed, err := updateNode(c, node, name, func(n *swarm.Node) (bool, error) {
					if n.Spec.Role == role {
						fmt.Fprintf(p.Out, already, n.ID)
						return false, nil
					}
					n.Spec.Role = role
					return true, nil
				})
				if err != nil {
					return err
				}
				if changed {
					some = true
					fmt.Fprintf(p.Out, done, name)
				}
			}
			return nil
		}),
	}
}

// warnTwoManagers warns if the swarm now has two managers.
func warnTwoManagers(ctx context.Context, p *command.Program, node *client.Client) {
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return // the role has been changed, and that is what the user wanted
	}
	managers := 0
	for _, n := range nodes {
		if n.Spec.Role == swarm.NodeRoleManager {
			managers++
		}
	}
	if managers == 2 {
		p.Warn([]string{"WARNING: the swarm has two managers now: if either is lost, nothing can be changed. Use " +
			"one, three or five."})
	}
}
