package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// placePatience is how long a keeper or the off-site store may fail before `volume snapshot` stops waiting for it.
const placePatience = 10 * time.Second

func snapshotCommand(p *command.Program) *cli.Command {
	var remove, on string
	return &cli.Command{
		Name: "snapshot", Usage: "Take a snapshot of a volume now, and keep it", ArgsUsage: "VOLUME",
		Description: "The volume must be replicated or backed up. The command prints the snapshot's ID, and waits " +
			"until all keepers and\nthe off-site store have it. The snapshot is exempt from retention, and stays " +
			"until you remove it.\n" + refUsage,
		Flags: []cli.Flag{
			flags.String(&on, "node", "Node whose volume it is, if several have their own"),
			flags.String(&remove, "remove", "Remove the snapshot with this ID from all places instead"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			if err := notEmpty(c); err != nil {
				return err
			}
			return snapshotChoice{}.withSnapshots(c.Context, p, c.Args().First(), on, func(name string) error {
				if remove != "" {
					return removeSnapshot(c.Context, p, node, name, remove)
				}
				return takeSnapshot(c.Context, p, node, name)
			})
		}),
	}
}

func takeSnapshot(ctx context.Context, p *command.Program, node *client.Client, name string) error {
	set, err := api.New(node).TakeSnapshot(ctx, name)
	if err != nil {
		if name == "ls" || name == "list" {
			return fmt.Errorf("%w\nTo list snapshots, run `meshswarm volume snapshots VOLUME`", err)
		}
		if hint := suggestVolume(ctx, node, name, err); hint != "" {
			return fmt.Errorf("%w\nNo volume of that name was found%s", err, hint)
		}
		return err
	}
	if len(set.Requests) == 0 {
		return errors.New("the manager did not report what it started")
	}
	request, names := set.Requests[len(set.Requests)-1], nodeNames(ctx, node)
	var failing time.Time
	return watchSet(ctx, node, name, "snapshot", set, func(set *state.VolumeSet) (done bool, _ error) {
		i := slices.IndexFunc(set.Requests, func(q state.SnapshotRequest) bool { return q.ID == request.ID })
		switch {
		case !request.Pending():
		case i < 0:
			return true, errors.New("the request is gone: see `meshswarm volume snapshots`")
		case set.Requests[i].Err != "":
			return true, fmt.Errorf("no snapshot of volume %s was taken: %s", name, set.Requests[i].Err)
		case set.Requests[i].Pending():
			return false, nil
		default:
			request = set.Requests[i]
			fmt.Fprintln(p.Out, request.Snapshot)
		}
		lacking, errs := 0, []string{}
		for _, place := range set.Places() {
			if c := set.Copy(place); c.Taken.Before(request.Taken) {
				lacking++
				if c.Err != "" {
					errs = append(errs, names(place)+": "+c.Err)
				}
			}
		}
		if len(errs) < lacking || failing.IsZero() {
			failing = time.Now()
		}
		if lacking > 0 && time.Since(failing) > placePatience {
			return true, fmt.Errorf("the snapshot is kept, but has not reached all places yet; its node keeps "+
				"trying (%s)", strings.Join(errs, "; "))
		}
		return lacking == 0, nil
	})
}

// watchSet polls a volume set, and calls look with each state until look reports done. what names the operation in
// errors, such as "move".
func watchSet(
	ctx context.Context, node *client.Client, name, what string, set state.VolumeSet,
	look func(*state.VolumeSet) (done bool, _ error),
) error {
	if set.InPlace {
		name = api.ExactRef(&set)
	}

	for answered := time.Now(); ; {
		if done, err := look(&set); done {
			return err
		}
		if ctxtime.Sleep(ctx, pollEvery) != nil {
			return fmt.Errorf("the %s continues: `meshswarm volume ls` shows it", what)
		}
		switch next, err := api.New(node).VolumeSet(ctx, name); {
		case err == nil:
			set, answered = next, time.Now()
		case errdefs.IsNotFound(err), time.Since(answered) > leaderPatience:
			return fmt.Errorf("the outcome of the %s is unknown, see `meshswarm volume ls`: %w", what, err)
		}
	}
}

// removeSnapshot removes a snapshot of the nodes, or one that only the off-site store may have.
func removeSnapshot(ctx context.Context, p *command.Program, node *client.Client, name, id string) error {
	swarm := api.New(node)
	list, err := swarm.Snapshots(ctx, volumeOf(name))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.ID == id })
	if i < 0 {
		if set, err := swarm.VolumeSet(ctx, name); err != nil || set.Policy.OffSite == "" || !snapshot.ValidID(id) {
			return noSnapshot(name, id)
		}
		fmt.Fprintf(p.Err, "note: no node has snapshot %s; it is deleted from the off-site store if it is there\n", id)
	}
	isNewest := false
	if i >= 0 {
		ofSet := list.Snapshots[i].Set
		isNewest = i == slices.IndexFunc(list.Snapshots, func(s api.Snapshot) bool { return s.Set == ofSet })
		if set, err := swarm.VolumeSet(ctx, volumeOf(name)+"@"+ofSet); err == nil && set.InPlace {
			name = api.ExactRef(&set)
		}
	}
	if err := swarm.RemoveSnapshot(ctx, name, id); err != nil {
		return err
	}
	if isNewest {
		fmt.Fprintln(p.Err, "note: it is the newest snapshot, so it stays until there is a newer one")
	}
	fmt.Fprintln(p.Out, id)
	return nil
}

func noSnapshot(volume, id string) error {
	return fmt.Errorf("volume %s has no snapshot %s: `meshswarm volume snapshots %[1]s` lists them", volume, id)
}
