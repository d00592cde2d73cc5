package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// withAll gives `volume restore` the flag --all.
func withAll(p *command.Program, restore *cli.Command) *cli.Command {
	var all bool
	restoreOne, others := restore.Action, restore.Flags
	flag := flags.Bool(&all, "all", "Instead of VOLUME, restore all volumes whose nodes are down or removed")
	restore.Flags = append([]cli.Flag{flag}, others...)
	restore.Action = func(c *cli.Context) error {
		if !all {
			return restoreOne(c)
		}
		isForOneVolume := func(f cli.Flag) bool {
			name := f.Names()[0]
			return c.IsSet(name) && name != "node" && name != "quiet"
		}
		if c.NArg() > 0 || slices.ContainsFunc(others, isForOneVolume) {
			return errors.New("--all takes no volume, and can only be combined with --node: the nodes find the " +
				"newest snapshots, even off-site")
		}
		node, err := p.Client()
		if err != nil {
			return err
		}
		return restoreAll(c.Context, p, node, c.String("node"))
	}
	return restore
}

// restoreAll restores every volume set whose holder is down or removed, and continues after a failure. on names the
// node for all of them, or is empty.
func restoreAll(ctx context.Context, p *command.Program, node *client.Client, on string) error {
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return err
	}
	stats, err := ownapi.New(node).Stats(ctx)
	if err != nil {
		return err
	}
	for i, n := range nodes { // a swarm that was just restored still shows its former nodes as ready
		isSilent := func(s ownapi.NodeStats) bool { return s.ID == n.ID && !s.Reporting }
		if n.Status.State == swarm.NodeStateReady && slices.ContainsFunc(stats.Nodes, isSilent) {
			nodes[i].Status.State = swarm.NodeStateUnknown
		}
	}
	lost, unsure := lostSets(stats.VolumeSets, nodes)
	var failed []error
	for _, s := range unsure {
		failed = append(failed, fmt.Errorf("volume %s is on a node that does not answer, but is not down yet: wait "+
			"a moment, and run the command again", s.Name()))
	}
	for i, s := range lost {
		if len(s.Users) == 0 {
			fmt.Fprintf(p.Err, "note: no service uses volume %s, so it is not restored\n", s.Name())
			continue
		}
		to := on
		if to == "" && s.Change == nil { // a restore that is under way has its node
			to = siblingsNode(s, stats.VolumeSets, nodes)
		}
		err := failOver(ctx, p, node, s.Volumes[0], ownapi.Failover{Node: to})
		if err == nil {
			*s, err = ownapi.New(node).VolumeSet(ctx, s.Volumes[0])
		}
		if ctx.Err() != nil {
			return errors.Join(append(failed, err, notBegun(lost[i+1:]))...)
		} else if err != nil {
			failed = append(failed, err)
		}
	}
	if len(lost)+len(unsure) == 0 {
		fmt.Fprintln(p.Out, "No volume with snapshots is on a lost node.")
	}
	return errors.Join(failed...)
}

// notBegun names the sets that an interrupt of --all leaves lost, or returns nil.
func notBegun(rest []*state.VolumeSet) error {
	var names []string
	for _, s := range rest {
		if len(s.Users) > 0 && s.Change == nil {
			names = append(names, s.Name())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the restore of %s has not begun: run the same command again", strings.Join(names, ", "))
}

// holderState returns the state of a set's holder. A removed node counts as down.
func holderState(s *state.VolumeSet, nodes []swarm.Node) swarm.NodeState {
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == s.Holder }); i >= 0 {
		return nodes[i].Status.State
	}
	return swarm.NodeStateDown
}

// lostSets returns the sets with snapshots whose holders are down, and those whose holders have not been heard of yet.
// Named volumes come first, because a task's unnamed volumes follow them.
func lostSets(sets []*state.VolumeSet, nodes []swarm.Node) (lost, unsure []*state.VolumeSet) {
	var unnamed []*state.VolumeSet
	for _, s := range sets {
		switch is := holderState(s, nodes); {
		case len(s.Volumes) == 0 || len(s.Places()) == 0:
		case is == swarm.NodeStateUnknown:
			unsure = append(unsure, s)
		case is != swarm.NodeStateDown:
		case s.Unnamed:
			unnamed = append(unnamed, s)
		default:
			lost = append(lost, s)
		}
	}
	return append(lost, unnamed...), unsure
}

// siblingsNode returns the ID of a ready node that holds other volumes of a set's tasks, or "".
func siblingsNode(s *state.VolumeSet, sets []*state.VolumeSet, nodes []swarm.Node) string {
	usesSet := func(u state.VolumeUser) bool {
		return slices.ContainsFunc(s.Users,
			func(own state.VolumeUser) bool { return own.Service == u.Service && own.Slot == u.Slot })
	}
	for _, other := range sets {
		if holderState(other, nodes) == swarm.NodeStateReady && slices.ContainsFunc(other.Users, usesSet) {
			return other.Holder
		}
	}
	return ""
}
