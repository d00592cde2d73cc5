package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/fvbommel/sortorder"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

const (
	// askTimeout limits a request. A node's checks take at most half of it.
	askTimeout = time.Minute
	// atOnce is how many checks run at the same time. Each node needs two: one for its machine, one for its ports.
	atOnce = 32
	// self is the node that the command talks to. It answers without a leader, and without a swarm.
	self = "self"
	// checkNode is the check that says whether a node runs, and as what.
	checkNode = "node"
)

// target is a node to ask.
type target struct{ id, name string }

// CheckNodes asks the named nodes to check their machines, and connects to their ports. Without names it asks all
// nodes, and checks the swarm, too. A node that cannot be asked is a finding; an error means a wrong name, or a failure
// of the node that was called.
func CheckNodes(ctx context.Context, p *command.Program, names []string) (lines []Line, err error) {
	node, err := p.Client()
	if err != nil {
		return nil, err
	}
	defer node.Close()
	own, err := api.New(node).Machine(ctx)
	if err != nil && !errors.Is(err, api.ErrOldSwarm) { // doctor has to name the nodes of such a swarm
		return nil, err
	}
	first := target{self, cmp.Or(own.Hostname, self)}
	var targets []target
	for _, name := range names {
		t := target{name, name}
		if name == self {
			t = first
		}
		if !slices.Contains(targets, t) {
			targets = append(targets, t)
		}
	}
	if len(names) == 0 {
		var found []api.Finding
		targets, found = listNodes(ctx, node, first)
		for _, f := range found {
			lines = append(lines, lineOf(wholeSwarm, f))
		}
	}
	answers := make([][]api.Finding, len(targets))
	ports := make([][]api.Finding, len(targets))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	fromOutside := sync.OnceValue(func() outside { return lookFromOutside(ctx, p, node) })
	for i, t := range targets {
		g.Go(func() error {
			ports[i] = fromOutside().checkPorts(ctx, t)
			return nil
		})
		g.Go(func() (err error) {
			answers[i], err = ask(ctx, node, t)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for i, t := range targets {
		for _, f := range slices.Concat(answers[i], ports[i]) {
			if len(names) > 0 || !slices.Contains(swarmChecks, f.Check) { // each manager repeats those
				lines = append(lines, lineOf(t.name, f))
			}
		}
	}
	return lines, nil
}

// listNodes returns the nodes to check, and the findings about the swarm. first is the node that the command talks to.
func listNodes(ctx context.Context, node *client.Client, first target) (all []target, found []api.Finding) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if !command.IsManager(ctx, node) {
		return []target{first}, finding(checkOthers, api.FindingLimited, "name a manager with --host",
			"only %s is checked, because it is not a manager", first.name)
	}
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err == nil {
		for _, n := range nodes {
			all = append(all, target{n.ID, cmp.Or(n.Description.Hostname, n.ID)})
		}
		found = CheckSwarm(nodes)
	} else {
		// Listing nodes needs a leader. The mesh works without one, so ask the manager for its peers instead.
		found = finding(checkManagers, api.FindingBroken, "start the other managers; if they are lost for good, "+
			"run on "+first.name+": meshswarm swarm init --force-new-cluster", "%s", reason(err))
		peers, err := api.New(node).Peers(ctx, api.ProbeOptions{})
		if err != nil {
			found = append(found, finding(checkOthers, api.FindingLimited, "", "only %s is checked: %s", first.name,
				reason(err))...)
		}
		all = append(all, first)
		for _, peer := range peers {
			all = append(all, target{peer.ID, cmp.Or(peer.Hostname, peer.ID)})
		}
	}
	uses := map[string]int{wholeSwarm: 1}
	for _, t := range all {
		uses[t.name]++
	}
	for i, t := range all {
		if uses[t.name] > 1 {
			all[i].name = fmt.Sprintf("%s (%.12s)", t.name, t.id)
		}
	}
	sort.SliceStable(all, func(i, j int) bool { return sortorder.NaturalLess(all[i].name, all[j].name) })
	return all, found
}

// ask returns a node's findings, or a single finding that says why the node could not be checked.
func ask(ctx context.Context, node *client.Client, t target) ([]api.Finding, error) {
	asked, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	found, err := api.New(node).Doctor(asked, t.id)
	status := api.StatusOf(err)
	const there = "run meshswarm doctor on its machine"
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, api.ErrOldSwarm), api.IsUnknownRoute(err), status == http.StatusNotImplemented:
		return finding(checkNode, api.FindingLimited, there+", or upgrade the swarm",
			"not checked: this node, or the manager that answers, is too old"), nil
	case status == http.StatusNotFound, status == http.StatusBadRequest: // the name fits no node, or several
		return nil, err
	case status == http.StatusForbidden:
		return finding(checkNode, api.FindingLimited, "", "not checked: only an admin may check a machine"), nil
	case err != nil:
		return finding(checkNode, api.FindingBroken, there, "not checked: %s", reason(err)), nil
	case len(found) == 0:
		return finding(checkNode, api.FindingBroken, there, "not checked: its answer is empty"), nil
	}
	return found, nil
}

// reason is the text of an error, for the middle of a line.
func reason(err error) string {
	return strings.TrimPrefix(err.Error(), "Error response from daemon: ")
}
