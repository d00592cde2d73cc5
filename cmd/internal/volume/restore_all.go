package volume

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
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

// silencePatience is how long --all waits until it is known whether the holders of the sets are lost.
const silencePatience = time.Minute

// restoreAll restores every volume set whose holder is down or removed, and continues after a failure. on names the
// node for all of them, or is empty. It fails if a service still waits for its data afterwards.
func restoreAll(ctx context.Context, p *command.Program, node *client.Client, on string) error {
	nodes, sets, err := awaitHolders(ctx, p, node)
	if err != nil {
		return err
	}

	lost, unsure := api.LostSets(sets, nodes)
	var failed []error
	for _, s := range unsure {
		failed = append(failed, fmt.Errorf("volume %s is on a node that does not answer, but is not down yet: wait "+
			"a moment, and run the command again", s.Name()))
	}

	for i, firstRound := 0, len(lost); i < len(lost); i++ {
		s := lost[i]
		err := restoreSet(ctx, p, node, s, api.NodeFor(s, on, sets, nodes))
		if ctx.Err() != nil {
			return errors.Join(append(failed, err, notBegun(lost[i+1:]))...)
		}

		// The leader may find a node for it once the other data of its tasks has one.
		if i < firstRound-1 && s.InPlace && api.StatusOf(err) == http.StatusConflict {
			lost = append(lost, s)
		} else {
			failed = append(failed, err)
		}
	}

	err = errors.Join(append(failed, checkNoneWaits(ctx, node))...)
	if err == nil && len(lost) == 0 {
		fmt.Fprintln(p.Out, "No volume with snapshots is on a lost node.")
	}
	return err
}

// restoreSet restores a lost set if a service needs it, and updates s.
func restoreSet(ctx context.Context, p *command.Program, node *client.Client, s *state.VolumeSet, to string) error {
	own, name := api.New(node), api.ExactRef(s)

	isNeeded := len(s.Users) > 0
	if s.InPlace { // an earlier restore may have brought its replicas all that they read
		now, err := own.VolumeSet(ctx, name)
		if err != nil && !errdefs.IsNotFound(err) {
			return err
		}
		isNeeded = len(now.Users) > 0
	}
	if !isNeeded {
		fmt.Fprintf(p.Err, "note: no service uses volume %s, so it is not restored\n", s.Name())
		return nil
	}

	if err := failOver(ctx, p, node, name, api.Failover{Node: to}); err != nil {
		return err
	}

	now, err := own.VolumeSet(ctx, name)
	if err == nil {
		*s = now
	}
	return err
}

// awaitHolders returns the nodes and the sets once each holder either reports or is down, or after silencePatience.
func awaitHolders(
	ctx context.Context, p *command.Program, node *client.Client,
) ([]swarm.Node, []*state.VolumeSet, error) {
	deadline := time.Now().Add(silencePatience)

	for round := 0; ; round++ {
		nodes, stats, err := heardNodes(ctx, node)
		if err != nil {
			return nil, nil, err
		}

		if _, unsure := api.LostSets(stats.VolumeSets, nodes); len(unsure) == 0 || time.Now().After(deadline) {
			return nodes, stats.VolumeSets, nil
		}
		if round == 0 {
			fmt.Fprintln(p.Err, "waiting until the nodes with volumes answer, or are down")
		}

		if err := ctxtime.Sleep(ctx, pollEvery); err != nil {
			return nil, nil, err
		}
	}
}

// heardNodes returns the nodes and the statistics. A node counts as unknown until the manager has heard from it,
// because a swarm that was just restored still shows its former nodes as ready.
func heardNodes(ctx context.Context, node *client.Client) ([]swarm.Node, api.Stats, error) {
	stats, err := api.New(node).Stats(ctx)
	if err != nil {
		return nil, stats, err
	}

	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	for i, n := range nodes {
		reports := func(s api.NodeStats) bool { return s.ID == n.ID && s.Reporting }
		if n.Status.State == swarm.NodeStateReady && !slices.ContainsFunc(stats.Nodes, reports) {
			nodes[i].Status.State = swarm.NodeStateUnknown
		}
	}
	return nodes, stats, err
}

// checkNoneWaits returns an error for each service that waits for data which no restore of a lost node brings back.
func checkNoneWaits(ctx context.Context, node *client.Client) error {
	nodes, stats, err := heardNodes(ctx, node)
	if err != nil {
		return err
	}

	lacks := withoutSnapshots(stats, nodes)
	if len(lacks) == 0 {
		return nil
	}

	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Status: true})
	if err != nil {
		return err
	}

	var failed []error
	for _, s := range services {
		lacksTasks := s.ServiceStatus != nil && s.ServiceStatus.RunningTasks < s.ServiceStatus.DesiredTasks
		if data := lacks[s.Spec.Name]; lacksTasks && data != "" {
			failed = append(failed, fmt.Errorf("service %s still waits for %s, which the swarm has no snapshot of: "+
				"`meshswarm service ps %[1]s` says how it can go on", s.Spec.Name, data))
		}
	}
	return errors.Join(failed...)
}

// withoutSnapshots returns, by the name of a service, a volume or a directory that was only on lost nodes, and is in no
// set with snapshots.
func withoutSnapshots(stats api.Stats, nodes []swarm.Node) map[string]string {
	isUp := func(id string) bool { return api.NodeState(id, nodes) != swarm.NodeStateDown }

	lacks := map[string]string{}
	add := func(service, name string) {
		hasIt := func(s *state.VolumeSet) bool {
			member, _ := s.MemberAt(name)
			return len(s.Places()) > 0 && (member != "" || slices.Contains(s.Volumes, name))
		}
		if !slices.ContainsFunc(stats.VolumeSets, hasIt) {
			lacks[service] = name
		}
	}

	for _, v := range stats.Volumes {
		if v.Waits && !slices.ContainsFunc(v.Nodes, isUp) {
			add(v.Service, v.Name)
		}
	}
	for _, at := range stats.Paths {
		if at.Kind == state.PathDirectory && !isUp(at.NodeID) {
			add(at.Service, at.Path)
		}
	}
	for _, l := range stats.LostVolumes {
		if l.Chosen == "" {
			add(l.Service, l.Name)
		}
	}

	return lacks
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
