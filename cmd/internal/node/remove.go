package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// removing is one run of `node rm`.
type removing struct {
	*command.Program
	force, volumes bool
	key, dataDir   string
	swarm          *client.Client
}

func removeCommand(p *command.Program) *cli.Command {
	r := removing{Program: p}
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Remove nodes from the swarm, or uninstall machines over ssh",
		ArgsUsage: "NODE|ssh://USER@HOST[:PORT]...",
		Description: "With a node's name it only removes the node from the swarm. With an ssh address it undoes " +
			"`node add`: it drains the node,\ndemotes and removes it, and uninstalls meshswarm there. It refuses a " +
			"machine with data that exists nowhere else.\nIf interrupted, run the same command again.",
		Flags: []cli.Flag{
			flags.String(&r.dataDir, "data-dir",
				"Data directory on the machine (default: the directory of the node that starts at boot)"),
			flags.Bool(&r.force, "force,f", "Remove a node that is not down, a machine with data that exists "+
				"nowhere else, or the swarm's last machine"),
			enroll.KeyFlag(&r.key),
			flags.Bool(&r.volumes, "volumes", "Also delete the volumes and snapshots on the machine"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			needsMachine := r.volumes || r.key != "" || r.dataDir != ""
			if needsMachine && !slices.ContainsFunc(c.Args().Slice(), isMachine) {
				return command.UsageError(c.Command.HelpName, "--data-dir, --identity and --volumes need a machine: "+
					"ssh://user@host[:port]")
			}
			r.swarm = node
			return p.ForEachName(c.Args().Slice(), func(name string) error {
				if !isMachine(name) {
					return r.removeNode(c.Context, name)
				}
				if err := r.removeMachine(c.Context, name); err != nil {
					return fmt.Errorf("%s: %s", name, output.Printable(output.OneLine(p.DescribeError(err))))
				}
				return nil
			})
		}),
	}
}

// isMachine reports whether an argument is an ssh address, and not the name of a node.
func isMachine(arg string) bool {
	return strings.HasPrefix(arg, "ssh://") || strings.Contains(arg, "@")
}

func (r *removing) removeNode(ctx context.Context, name string) error {
	warnings := append(dataOn(ctx, r.swarm, name, forRemoval), onlyCopiesOn(ctx, r.swarm, name)...)
	err := r.swarm.NodeRemove(ctx, name, swarm.NodeRemoveOptions{Force: r.force})
	if errdefs.IsInvalidArgument(err) { // such as a name that several nodes have
		nodes, _ := r.swarm.NodeList(ctx, swarm.NodeListOptions{}) // without them, the refusal stands
		if id := replacedNode(nodes, name); id != "" {
			fmt.Fprintf(r.Err, "note: of the nodes named %s, only %s is down\n", name, id)
			return r.removeNode(ctx, id)
		}
	}
	if err != nil {
		return err
	}
	r.Warn(warnings)
	return nil
}

// replacedNode returns the ID of the only node that is down among several with a name; "" if there is no such node.
func replacedNode(nodes []swarm.Node, name string) string {
	var named int
	var down []string
	for _, n := range nodes {
		if n.ID == name {
			return "" // an ID comes before any name
		}
		if n.Description.Hostname != name {
			continue
		}
		named++
		if n.Status.State == swarm.NodeStateDown {
			down = append(down, n.ID)
		}
	}
	if named < 2 || len(down) != 1 {
		return ""
	}
	return down[0]
}

// removeMachine takes a machine's node out of the swarm, and uninstalls it over ssh. It uninstalls last, because an
// interrupted command needs the node's ID from the machine to continue.
func (r *removing) removeMachine(ctx context.Context, arg string) error {
	url, host, err := enroll.ParseMachine(arg)
	if err != nil {
		return err
	}
	there, err := enroll.Visit(ctx, url, r.key, r.dataDir, r.force)
	if err != nil {
		return err
	}
	defer there.Close()
	if there.NodeID != "" {
		if err := r.leave(ctx, url, there); err != nil {
			return err
		}
	}
	said, err := there.Uninstall(r.volumes)
	for _, line := range said {
		fmt.Fprintf(r.Err, "%s: %s\n", host, output.Printable(line))
	}
	if err != nil {
		return err
	}
	if there.NodeID == "" {
		fmt.Fprintf(r.Err, "%s: note: it was in no swarm. If `meshswarm node ls` still lists a node for it, remove "+
			"that by its name.\n", host)
	}
	return r.ForgetMachine(url)
}

// leave demotes, drains and removes a machine's node, unless it is gone already. The last node is not removed, because
// the swarm ends with it.
func (r *removing) leave(ctx context.Context, url string, there *enroll.Installation) error {
	cluster, err := r.swarm.SwarmInspect(ctx)
	if err != nil {
		return err
	}
	if cluster.ID != there.SwarmID {
		return errors.New("it is a node of another swarm: select that with --context, or run `meshswarm uninstall` " +
			"there")
	}
	nodes, err := r.swarm.NodeList(ctx, swarm.NodeListOptions{})
	i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == there.NodeID })
	if err != nil || i < 0 {
		return err
	}
	n := nodes[i]
	if err := checkDispensable(nodes, n, r.force); err != nil || len(nodes) == 1 {
		return err
	}
	if err := r.checkData(ctx, n); err != nil {
		return err
	}
	if n.ManagerStatus != nil {
		other, err := r.OtherManager(ctx, url, cluster.ID, n.ID)
		if err != nil {
			return err
		}
		r.swarm = other
	}
	// The demotion comes first, because the swarm refuses it if it needs the manager.
	if err := r.retire(ctx, n.ID); err != nil {
		return err
	}
	if err := awaitDrain(ctx, r.Program, r.swarm, n.ID); err != nil && (!r.force || ctx.Err() != nil) {
		if only := new(onlyCopy); errors.As(err, &only) {
			return fmt.Errorf("%w. Add a node or fix that, and run this command again; --force removes the node anyway",
				err)
		}
		return fmt.Errorf("%w. The node stays drained: run this command again", err)
	}
	warnings := onlyCopiesOn(ctx, r.swarm, n.ID)
	if err := r.checkData(ctx, n); err != nil { // tasks may have created volumes meanwhile
		return fmt.Errorf("%w. The node stays drained", err)
	}
	if err := r.swarm.NodeRemove(ctx, n.ID, swarm.NodeRemoveOptions{Force: true}); err != nil &&
		!errdefs.IsNotFound(err) {
		return err
	}
	r.Warn(warnings)
	if n.ManagerStatus != nil {
		warnTwoManagers(ctx, r.Program, r.swarm)
	}
	return nil
}

// checkDispensable refuses a node without which there would be no swarm.
func checkDispensable(nodes []swarm.Node, n swarm.Node, force bool) error {
	switch {
	case len(nodes) == 1 && !force:
		return errors.New("it is the last node: --force ends the swarm, with all services, secrets and configs")
	case len(nodes) > 1 && !slices.ContainsFunc(nodes, func(o swarm.Node) bool {
		return o.ID != n.ID && o.Spec.Role == swarm.NodeRoleManager
	}):
		return errors.New("it is the only manager: remove the other machines first, or promote one with `meshswarm " +
			"node promote NODE`")
	}
	return nil
}

// checkData refuses a node with data that a drain does not move.
func (r *removing) checkData(ctx context.Context, n swarm.Node) error {
	if r.force {
		return nil
	}
	data, err := enroll.LoneData(ctx, api.New(r.swarm), n.ID)
	if err != nil || len(data) == 0 {
		return err
	}
	return fmt.Errorf("it has the only copy of %s: move a volume with `meshswarm volume move VOLUME --to NODE`, or if "+
		"each node has its own, save it with `meshswarm volume export --node %s -o FILE VOLUME`; --force leaves the "+
		"data behind on the machine", strings.Join(data, ", "), n.ID)
}

// retire drains and demotes a node in one change, and returns when it is a worker.
func (r *removing) retire(ctx context.Context, id string) error {
	for end := time.Now().Add(silentTime); ; {
		n, _, err := r.swarm.NodeInspectWithRaw(ctx, id)
		switch spec := n.Spec; {
		case err != nil: // there may be an election
		case spec.Role != swarm.NodeRoleWorker || spec.Availability != swarm.NodeAvailabilityDrain,
			state.IsDrainedForReboot(&spec):
			spec.Role, spec.Availability = swarm.NodeRoleWorker, swarm.NodeAvailabilityDrain
			delete(spec.Labels, state.LabelReboot)
			if err = r.swarm.NodeUpdate(ctx, id, n.Version, spec); errdefs.IsInvalidArgument(err) {
				return err
			}
		case n.ManagerStatus == nil:
			return nil
		}
		if time.Now().After(end) || ctxtime.Sleep(ctx, drainPoll/5) != nil {
			return errors.Join(errors.New("it is not a drained worker yet: run this command again"), err)
		}
	}
}
