package enroll

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// invitation is what the command knows of the swarm when it adds a machine.
type invitation struct {
	// managers are the reachable managers among nodes.
	nodes, managers []swarm.Node
	// overSSH maps addresses to the managers' machines. Each is the host that ssh uses, with a manager's control port.
	overSSH map[string]machine
}

// place completes the request for a machine that is about to join: with its address and its name. It also prepares
// the swarm, whose manager may need another address, and which may still have the machine's former node.
func (a *adding) place(ctx context.Context, m machine, in invitation, s Survey, r *Request) error {
	if slices.Contains(r.Fallbacks, s.Manager) {
		if err := a.reachManagers(ctx, in, s.Manager); err != nil {
			return err
		}
	}
	r.Managers, r.Fallbacks = []string{s.Manager}, nil
	_, viaSSH := in.overSSH[s.Manager]
	if ip := chooseAddr(s, command.ResolveSSH(ctx, m.url), viaSSH); ip.IsValid() {
		r.Addr, s.Addr = ip.String(), netip.AddrPortFrom(ip, s.Addr.Port())
	}
	nodes := in.nodes
	if i := slices.IndexFunc(nodes, func(n swarm.Node) bool { return wasThere(n, m, s) }); i >= 0 {
		if err := a.replace(ctx, m, nodes[i]); err != nil {
			return err
		}
		nodes = slices.Delete(slices.Clone(nodes), i, i+1)
	}
	name := freeName(nodes, s.Hostname, m.name)
	switch {
	case name == s.Hostname:
	case s.FixedName:
		a.note(m, "another node is named %s, too", s.Hostname)
	default:
		r.Hostname = name
		a.note(m, "another node is named %s, so this one is named %s", s.Hostname, name)
	}
	return nil
}

// chooseAddr returns the address at which ssh has reached a machine, if its node should advertise that instead of the
// address of its default route. That is so if the machine reaches the managers in the same kind of network: the
// internet, or a private one in which ssh reaches them, too (viaSSH).
func chooseAddr(s Survey, ssh netip.AddrPort, viaSSH bool) netip.Addr {
	manager, _ := netip.ParseAddrPort(s.Manager)
	switch ip := ssh.Addr(); {
	case s.FixedAddr, ip == s.Addr.Addr(), !ip.IsGlobalUnicast():
	case ssh.Port() != s.SSHPort: // a router forwards single ports
	case !sameKind(ip, manager.Addr()):
	case ipaddr.IsPublic(ip) || viaSSH:
		return ip
	}
	return netip.Addr{}
}

// sameKind reports whether two addresses are of one family, and both public or both private.
func sameKind(a, b netip.Addr) bool {
	return a.BitLen() == b.BitLen() && ipaddr.IsPublic(a) == ipaddr.IsPublic(b)
}

// wasThere reports whether a node was on a machine before that was reinstalled: it is down, and had the same address
// and name. No two managers share an address, so their name does not matter. A private address says nothing about a
// machine that reaches the managers over the internet.
func wasThere(n swarm.Node, m machine, s Survey) bool {
	manager, _ := netip.ParseAddrPort(s.Manager)
	switch ip := s.Addr.Addr(); {
	case n.Status.State != swarm.NodeStateDown, !ipaddr.IsPublic(ip) && ipaddr.IsPublic(manager.Addr()):
		return false
	case n.ManagerStatus != nil:
		return n.ManagerStatus.Addr == s.Addr.String()
	default:
		name := n.Description.Hostname
		return n.Status.Addr == ip.String() && (name == s.Hostname || name == nodeName(m.name))
	}
}

// nodeName makes a host name of the host in an ssh address, which may be an IPv6 address.
func nodeName(host string) string { return strings.ReplaceAll(host, ":", "-") }

// freeName returns a name that no node has: the machine's own, that of its ssh address, or that with a number.
func freeName(nodes []swarm.Node, own, host string) string {
	name := own
	for i := 1; slices.ContainsFunc(nodes, func(n swarm.Node) bool { return n.Description.Hostname == name }); i++ {
		name = nodeName(host)
		if i > 1 {
			name = fmt.Sprint(name, "-", i)
		}
	}
	return name
}

// replace removes the node that a machine had before it was reinstalled. If that means to give up data, it leaves the
// decision to the user.
func (a *adding) replace(ctx context.Context, m machine, old swarm.Node) error {
	data, err := LoneData(ctx, api.New(a.swarm), old.ID)
	if err != nil {
		return err
	}
	if len(data) > 0 {
		return fmt.Errorf("it has the address of node %s, which is down, and has the only copy of %s: start that "+
			"node, or if the machine was reinstalled, run `meshswarm node rm --force %s` and this command again",
			old.Description.Hostname, strings.Join(data, ", "), old.ID)
	}
	if err := a.swarm.NodeRemove(ctx, old.ID, swarm.NodeRemoveOptions{Force: true}); err != nil {
		return fmt.Errorf("remove node %s, which had its address: %w", old.ID, err)
	}
	labels := ""
	if len(old.Spec.Labels) > 0 {
		labels = ", and had the labels " + output.JoinLabels(old.Spec.Labels)
	}
	a.note(m, "it replaces node %s (%s), which was down at the same address%s", old.Description.Hostname, old.ID,
		labels)
	return nil
}

// reachManagers handles a machine that reaches a manager only at the address that ssh uses. If the manager is the
// swarm's only node, it switches to advertising that address. In a larger swarm a switch could cut nodes off, so a new
// worker joins without it, and a new manager fails with advice.
func (a *adding) reachManagers(ctx context.Context, in invitation, at string) error {
	addr, err := netip.ParseAddrPort(at)
	if err == nil && len(in.nodes) == 1 {
		if moved, err := a.moveManager(ctx, in.overSSH[at], in.nodes[0].ID, addr); moved || err != nil {
			return err
		}
	}
	if a.role != "manager" {
		return nil
	}
	var commands []string
	for _, at := range slices.Sorted(maps.Keys(in.overSSH)) {
		if addr, err := netip.ParseAddrPort(at); err == nil && !advertises(in.managers, at) {
			commands = append(commands,
				fmt.Sprintf("`meshswarm node add --advertise-addr %s %s`", addr.Addr(), in.overSSH[at].url))
		}
	}
	return fmt.Errorf("it reaches the swarm at %s, but not at the addresses that the managers advertise, such as %s: "+
		"add it as a worker, or give each manager an address that all nodes reach: %s", at,
		in.managers[0].ManagerStatus.Addr, strings.Join(commands, ", "))
}

func advertises(managers []swarm.Node, addr string) bool {
	return slices.ContainsFunc(managers, func(n swarm.Node) bool { return n.ManagerStatus.Addr == addr })
}

// moveManager asks a manager to advertise another address, and reports whether it now does. A manager keeps an address
// that its user chose.
func (a *adding) moveManager(ctx context.Context, m machine, id string, to netip.AddrPort) (moved bool, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("have %s advertise %s: %w", m.name, to.Addr(), err)
		}
	}()
	l, err := logIn(ctx, m.url, "", addScript)
	if err != nil {
		return false, err
	}
	defer l.close()
	if err := l.start(ctx, executable{sum: l.installed}); err != nil {
		return false, err
	}
	result, err := a.request(ctx, l, m, Request{OnlyManager: true, Addr: to.Addr().String()})
	if errors.Is(err, errNoManager) { // its node has another data directory
		return false, nil
	} else if err != nil || !result.Restarted {
		return false, err
	}
	for end := time.Now().Add(readyTimeout); time.Now().Before(end) && ctxtime.Sleep(ctx, pollEvery) == nil; {
		n, _, _ := a.swarm.NodeInspectWithRaw(ctx, id) // it has just started
		if pointer.Value(n.ManagerStatus).Addr == to.String() {
			a.note(m, "it now advertises %s, because other machines reach it only there", to.Addr())
			return true, nil
		}
	}
	return false, errors.New("it has not taken that address: `meshswarm status` says why")
}
