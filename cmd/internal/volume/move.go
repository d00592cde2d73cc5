package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// pollEvery is how often a command asks for the progress of a move.
	pollEvery = 200 * time.Millisecond
	// leaderPatience is how long a command keeps asking without an answer: a move outlives a change of leader.
	leaderPatience = time.Minute
)

func moveCommand(p *command.Program) *cli.Command {
	var to string
	var cancel, detach bool
	return &cli.Command{
		Name: "move", Usage: "Move a volume to another node, with its tasks", ArgsUsage: "VOLUME",
		Description: "The volume is copied while its tasks run. Then they stop, the rest is sent, and they start on " +
			"the other node. Volumes that the same tasks mount move along. The move continues if you interrupt this " +
			"command.",
		Flags: []cli.Flag{
			flags.Bool(&cancel, "cancel", "Cancel a move that is in progress; the volume stays where it was"),
			flags.Bool(&detach, "detach,d", "Do not wait for the move"),
			flags.String(&to, "to", "Node to move it to"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if c.NArg() == 2 && to == "" && !cancel {
				return command.UsageError(c.Command.HelpName, "requires at most 1 argument: VOLUME: write --to %s",
					c.Args().Get(1))
			}
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}
			r, err := parseRef(c.Args().First(), "")
			if err != nil {
				return err
			}
			name := r.String()
			if cancel == (to != "") {
				return errors.New("give either --to NODE or --cancel")
			}
			if cancel {
				return r.explain(api.New(node).CancelMove(c.Context, name))
			}
			set, err := api.New(node).MoveVolume(c.Context, name, to)
			if err != nil {
				set, err = underWay(c.Context, node, name, state.HolderChange{Kind: state.ChangeMove, To: to}, err)
			}
			if err != nil || detach {
				return r.explain(err)
			}
			if len(set.Volumes) > 0 && !slices.Contains(set.Volumes, name) { // an unnamed volume follows these
				name = set.Volumes[0]
			}
			return follow(c.Context, p, node, name, set)
		}),
	}
}

// failOver lets a lost volume continue from a snapshot, and waits for that.
func failOver(ctx context.Context, p *command.Program, node *client.Client, name string, f api.Failover) error {
	set, err := api.New(node).FailOver(ctx, name, f)
	if err != nil {
		asked := state.HolderChange{Kind: state.ChangeFailover, To: f.Node, Snapshot: f.Snapshot, Until: f.Until}
		set, err = underWay(ctx, node, name, asked, err)
	}
	if err != nil {
		return err
	}
	return follow(ctx, p, node, name, set)
}

// follow prints the progress of a volume set's move, failover or restore, until it has ended.
func follow(ctx context.Context, p *command.Program, node *client.Client, name string, set state.VolumeSet) error {
	change, volumes, names := set.Change, set.Name(), nodeNames(ctx, node)
	if change == nil {
		return errors.New("the manager did not report what it started")
	}
	var shown string
	err := watchSet(ctx, node, name, change.Name(), set, func(set *state.VolumeSet) (done bool, _ error) {
		switch last := set.Last; {
		case set.Change != nil && set.Change.ID == change.ID:
			if line := progress(set.Change, volumes, names(change.To)) + targetFault(set); line != shown {
				shown = line
				fmt.Fprintln(p.Err, line)
			}
			return false, nil
		case last == nil || last.ID != change.ID:
			return true, fmt.Errorf("the %s has ended, and another has begun: see `meshswarm volume ls`", change.Name())
		case last.Err != "" && last.Kind == state.ChangeRestore && last.Phase == state.PhaseFinishing:
			return true, fmt.Errorf("the restore of %s has failed: %s", volumes, last.Err)
		case last.Err != "" && len(set.Paths) > 0:
			return true, fmt.Errorf("the restore of %s has failed, and has changed nothing: %s\n"+
				"While a path's node is lost, --as also needs --outside FILE", volumes, last.Err)
		case last.Err != "":
			return true, fmt.Errorf("the %s of %s has failed, and the volume is unchanged: %s", change.Name(), volumes,
				last.Err)
		case set.Arriving:
			return false, nil
		case last.Kind == state.ChangeRestore && !last.Until.IsZero():
			fmt.Fprintf(p.Out, "%s is back at %s\n", volumes, last.Until.Local().Format(zonedTime))
		case last.Kind == state.ChangeRestore:
			fmt.Fprintf(p.Out, "%s is back at snapshot %s\n", volumes, last.Snapshot)
		default:
			fmt.Fprintln(p.Out, strings.TrimSuffix(
				fmt.Sprintf("%s is on %s, and %s", volumes, names(set.Holder), set.FailoverText()), ", and "))
			printDataTime(p, last.Taken)
		}
		return true, nil
	})
	if err != nil && ctx.Err() != nil {
		return interrupted(change, name)
	}
	return err
}

// printDataTime names the time to which a restore has returned the data, unless that is zero, as for a move.
func printDataTime(p *command.Program, at time.Time) {
	if !at.IsZero() {
		fmt.Fprintf(p.Out, "Its data is from %s\n", at.Local().Format(zonedTime))
	}
}

func progress(c *state.HolderChange, volumes, to string) string {
	amount := ""
	if c.Bytes > 0 {
		amount = ": " + units.BytesSize(float64(c.Bytes))
	}
	if c.Bytes > 0 && c.Total >= c.Bytes {
		amount += " of " + units.BytesSize(float64(c.Total))
	}
	switch inPlace := c.Kind == state.ChangeRestore; {
	case c.Phase == state.PhaseStopping:
		return "stopping the tasks"
	case inPlace && c.Phase == state.PhaseCopying:
		return "checking snapshot " + c.Snapshot
	case inPlace:
		return "saving the present files, and restoring " + volumes
	case c.Phase == state.PhaseFinishing:
		return "sending the rest"
	case !c.LeaseEnds.IsZero():
		return fmt.Sprintf("%s is restored on %s, but waits until %s: its old node may still be writing until its "+
			"lease ends (%s)", volumes, to, c.LeaseEnds.Local().Format(zonedTime), state.LabelVolumeFailover)
	case c.Phase == state.PhaseRestoring:
		return fmt.Sprintf("restoring %s on %s%s", volumes, to, amount)
	}
	return fmt.Sprintf("copying %s to %s%s", volumes, to, amount)
}

// targetFault returns what keeps the target of a set's change from its work, such as a busy store, in parentheses.
func targetFault(set *state.VolumeSet) string {
	for _, f := range set.Faults {
		if f.Node == set.Change.To {
			return " (" + health.OneLine(f.Err) + ")"
		}
	}
	return ""
}

// nodeNames returns a function from IDs to host names. It asks for the nodes when it is first called.
func nodeNames(ctx context.Context, node *client.Client) func(id string) string {
	names := sync.OnceValue(func() map[string]string {
		nodes, _ := node.NodeList(ctx, swarm.NodeListOptions{}) // without the list, the IDs are printed
		names := map[string]string{}
		for _, n := range nodes {
			names[n.ID] = n.Description.Hostname
		}
		return names
	})
	return func(id string) string { return cmp.Or(names()[id], id) }
}

// Size is the size of the volume's whole set at its last snapshot, or else the volume's disk usage.
func (r *volumeRow) Size() string {
	if r.v.Set == nil || r.v.Set.Status.Size == 0 {
		if r.v.UsageData == nil {
			return ""
		}
		return units.BytesSize(float64(r.v.UsageData.Size))
	}
	size := units.BytesSize(float64(r.v.Set.Status.Size))
	others := slices.DeleteFunc(slices.Clone(r.v.Set.Volumes), func(name string) bool { return name == r.v.Name })
	switch len(others) {
	case 0:
		return size
	case 1:
		return size + " with " + others[0]
	}
	return fmt.Sprintf("%s with %d others", size, len(others))
}

// Snapshots is the space that the snapshots of the volume's set take on its holder.
func (r *volumeRow) Snapshots() string {
	if r.v.Set == nil || r.v.Set.Status.Stored == 0 {
		return ""
	}
	return units.BytesSize(float64(r.v.Set.Status.Stored))
}

func (r *volumeRow) Copies() string {
	if r.v.Set == nil {
		return ""
	}
	return r.v.Set.CopiesText(r.names, time.Now())
}
