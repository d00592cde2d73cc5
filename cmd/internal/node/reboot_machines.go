package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/fvbommel/sortorder"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// machine is one that `node reboot` reboots.
type machine struct {
	*enroll.Machine
	// id and name are those of its node.
	id, name string
	// boot identifies the boot that the reboot ends. isDone is set if that had ended before this run.
	boot   string
	isDone bool
}

// visitMachines logs in to all chosen machines, so that a login or a sudo that fails stops the command before the first
// reboot. It returns them in the order of their reboots.
func (r *rebooting) visitMachines(ctx context.Context, nodes []swarm.Node, args []string) ([]*machine, error) {
	byNode := map[string]*enroll.Machine{}
	chosen := map[string]bool{}
	for _, arg := range args {
		id, err := r.resolve(ctx, nodes, arg, byNode)
		if err != nil {
			return nil, err
		}
		chosen[id] = true
	}

	var machines []*machine
	for _, n := range inRebootOrder(nodes) {
		if !r.all && !chosen[n.ID] {
			continue
		}
		m := &machine{Machine: byNode[n.ID], id: n.ID, name: output.Printable(n.Description.Hostname)}
		if err := r.findLogin(ctx, m, n); err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		machines = append(machines, m)
	}
	return machines, nil
}

// resolve returns the ID of the node that an argument names. For an ssh address, it adds the machine to byNode.
func (r *rebooting) resolve(
	ctx context.Context, nodes []swarm.Node, arg string, byNode map[string]*enroll.Machine,
) (id string, _ error) {
	if !isMachine(arg) {
		id, err := command.NodeID(ctx, r.swarm, arg)
		if err != nil {
			return "", err
		}
		n, _, err := r.swarm.NodeInspectWithRaw(ctx, id)
		return n.ID, err
	}

	url, _, err := enroll.ParseMachine(arg)
	if err != nil {
		return "", err
	}
	// The machine may be on its way back from an interrupted run.
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return command.LoginOf(n.ID) == url }); i >= 0 {
		return nodes[i].ID, nil
	}

	m := r.machineAt(url)
	found, err := m.Maintain(ctx, enroll.Maintenance{Sudo: true})
	if err != nil {
		return "", fmt.Errorf("%s: %w", url, err)
	}
	if !slices.ContainsFunc(nodes, func(n swarm.Node) bool { return n.ID == found.NodeID }) {
		return "", fmt.Errorf("%s is no node of this swarm: see `meshswarm node ls`", url)
	}
	byNode[found.NodeID] = m
	return found.NodeID, command.RememberLogin(found.NodeID, url)
}

func (r *rebooting) machineAt(url string) *enroll.Machine {
	return &enroll.Machine{Program: r.Program, URL: url, Key: r.key, DataDir: r.dataDir}
}

// findLogin completes a machine with its login and its boot.
func (r *rebooting) findLogin(ctx context.Context, m *machine, n swarm.Node) error {
	url := command.LoginOf(n.ID)
	if url == "" {
		url = r.searchContext(ctx, n)
	}
	if url == "" {
		return errors.New("its ssh address is not known on this computer: add it to this command, as " +
			"ssh://user@host[:port]")
	}
	m.Machine = cmp.Or(m.Machine, r.machineAt(url))

	earlier, isUnfinished := unfinishedReboot(n)
	if isUnfinished {
		if err := r.awaitLogin(ctx, m); err != nil {
			return err
		}
	}
	found, err := m.Maintain(ctx, enroll.Maintenance{Sudo: true, NodeID: n.ID})
	switch {
	case err != nil:
		return err
	case found.NoBoot != "":
		return fmt.Errorf("its node would not start after a reboot: run `meshswarm node add --sudo %s`", url)
	}

	m.boot = found.Boot
	if isUnfinished {
		m.boot, m.isDone = earlier.Boot, earlier.Boot != found.Boot
	}
	return command.RememberLogin(n.ID, url)
}

// searchContext returns the address of a manager's machine among those of the context, or "".
func (r *rebooting) searchContext(ctx context.Context, n swarm.Node) string {
	if n.ManagerStatus == nil {
		return ""
	}

	for _, host := range r.SSHHosts() {
		url := command.SSHAccount(host)
		if found, err := r.machineAt(url).Maintain(ctx, enroll.Maintenance{}); err == nil && found.NodeID == n.ID {
			return url
		}
	}
	return ""
}

// visit sends a request to a machine, and prints its notes.
func (r *rebooting) visit(ctx context.Context, m *machine, request enroll.Maintenance) (enroll.Result, error) {
	request.Sudo, request.NodeID = true, m.id
	result, err := m.Maintain(ctx, request)
	for _, line := range result.Notes {
		r.say(m, "  %s", line)
	}
	return result, err
}

// inRebootOrder returns first the nodes that are drained for a reboot or away, then the workers, and last the leader,
// so that there is only one election.
func inRebootOrder(nodes []swarm.Node) []swarm.Node {
	rank := func(n swarm.Node) int {
		switch {
		case n.Status.State != swarm.NodeStateReady, state.IsDrainedForReboot(&n.Spec):
			return 0
		case n.ManagerStatus == nil:
			return 1
		case !pointer.Value(n.ManagerStatus).Leader:
			return 2
		}
		return 3
	}
	return slices.SortedFunc(slices.Values(nodes), func(a, b swarm.Node) int {
		byName := strings.Compare(a.ID, b.ID)
		if sortorder.NaturalLess(a.Description.Hostname, b.Description.Hostname) {
			byName = -1
		} else if sortorder.NaturalLess(b.Description.Hostname, a.Description.Hostname) {
			byName = 1
		}
		return cmp.Or(cmp.Compare(rank(a), rank(b)), byName)
	})
}
