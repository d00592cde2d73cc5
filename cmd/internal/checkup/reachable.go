package checkup

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/reach"
)

// outside is the swarm as the user's computer sees it.
type outside struct {
	// swarm is nil if it cannot be read. The other checks report why: there is no leader, or no manager was asked.
	swarm *reach.Swarm
	// overSSH are the addresses at which ssh reaches managers.
	overSSH []netip.Addr
}

// lookFromOutside reads what the check of ports needs. On a node's own machine it reads nothing, because connections
// from there do not pass the firewalls.
func lookFromOutside(ctx context.Context, p *command.Program, manager *client.Client) outside {
	if strings.HasPrefix(p.Address(), "unix://") {
		return outside{}
	}
	s, err := reach.Read(ctx, manager)
	if err != nil {
		return outside{}
	}
	o := outside{swarm: s}
	for _, host := range p.SSHHosts() {
		if addr := command.DirectSSHAddr(ctx, host); addr.IsValid() {
			o.overSSH = append(o.overSSH, addr)
		}
	}
	return o
}

// checkPorts connects to the ports of a node, unless it is down.
func (o outside) checkPorts(ctx context.Context, t target) []api.Finding {
	n, ok := o.find(t)
	if !ok || n.Status.State == swarm.NodeStateDown {
		return nil
	}
	at := o.swarm.Address(n, o.overSSH)
	if !at.IsValid() {
		return reach.NotChecked("its address is private; `meshswarm node add` checks the address that ssh uses")
	}
	return o.swarm.Check(ctx, n, at)
}

// find returns the node that a target names by its ID, its name or a prefix of its ID.
func (o outside) find(t target) (swarm.Node, bool) {
	if o.swarm == nil {
		return swarm.Node{}, false
	}
	nodes := o.swarm.Nodes
	i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return n.ID == t.id || n.Description.Hostname == t.name })
	if i < 0 {
		i = slices.IndexFunc(nodes, func(n swarm.Node) bool { return strings.HasPrefix(n.ID, t.id) })
	}
	if i < 0 {
		return swarm.Node{}, false
	}
	return nodes[i], true
}
