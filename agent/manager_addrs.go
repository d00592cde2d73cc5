package agent

import (
	"net"
	"net/http"
	"slices"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/discovery"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/mesh/relay"
)

// managerAddrs knows where the swarm's managers are: from the node's join, from its assignments, and from what it has
// heard in the mesh since.
type managerAddrs struct {
	settings config.Settings
	nodeID   string
	joined   []string // the addresses of the join
	client   *rpc.Client
	// manages reports whether a manager runs on this node.
	manages       func() bool
	assignments   *dataplane.Assignments
	relays        *relay.Client
	announcements *discovery.Listener
	gossip        *discovery.Gossip
}

// all returns the control addresses to try, this node's own first.
func (a *managerAddrs) all() []string {
	var out []string
	if a.manages() {
		out = append(out, a.settings.Advertised().String())
	}
	out = append(out, a.announcements.Managers()...)
	out = append(out, a.gossip.Managers()...)
	out = append(out, a.assignments.Managers()...)
	out = append(out, a.joined...)
	slices.Sort(out[min(1, len(out)):])
	return slices.Compact(out)
}

// others returns the control addresses of the other managers, as far as this node knows.
func (a *managerAddrs) others() []string {
	self := a.settings.Advertised().String()
	return slices.DeleteFunc(a.all(), func(addr string) bool { return addr == self })
}

// reached returns the control addresses of the managers whose relays this node is connected to. If there are none, it
// returns the addresses from the node's join that no manager advertises, because a load balancer may be the only way
// in.
func (a *managerAddrs) reached() (addrs []string) {
	for _, l := range a.relays.Links() {
		if !l.Tunneled {
			addrs = append(addrs, l.Addr)
		}
	}
	if len(addrs) > 0 {
		return addrs
	}
	known := a.assignments.Managers()
	return slices.DeleteFunc(slices.Clone(a.joined), func(addr string) bool { return slices.Contains(known, addr) })
}

// withRelay returns the control addresses of the managers, which all run a relay. A manager's own address is included:
// if other nodes reach it only through relays, it needs a connection to its own relay, too.
func (a *managerAddrs) withRelay() (addrs []string) {
	for id, n := range a.assignments.Get().Nodes {
		if n.ControlAddr != "" && id != a.nodeID {
			addrs = append(addrs, n.ControlAddr)
		}
	}
	if a.manages() {
		addrs = append(addrs, a.settings.Advertised().String())
	}
	return addrs
}

// leader returns a client for requests to the leader.
func (a *managerAddrs) leader() manager.Client {
	return manager.Client{RPC: a.client, Managers: a.all()}
}

// RoundTrip sends requests to other managers with the node's certificate: api.Member.Forward.
func (a *managerAddrs) RoundTrip(r *http.Request) (*http.Response, error) {
	if _, _, err := net.SplitHostPort(r.URL.Host); err != nil {
		return nil, err
	}
	return a.client.Do(r.URL.Host, r)
}
