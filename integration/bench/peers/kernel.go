package peers

import (
	"context"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
)

// The names of the ways, as claims use them.
const (
	VethName    = "kernel veth"
	BridgeName  = "Docker's bridge"
	WireName    = "the wire itself"
	TCPName     = "kernel TCP"
	VXLANName   = "kernel VXLAN, clear text"
	DNATName    = "iptables DNAT"
	LoopName    = "loopback"
	WGName      = "wireguard-go"
	PastaName   = "pasta"
	SlirpName   = "slirp4netns"
	KitName     = "rootlesskit (builtin)"
	TapName     = "gvisor-tap-vsock"
	CoreDNSName = "CoreDNS"
)

// Wire is the way from the first host to the second, with nothing in between.
func (h *Hosts) Wire() harness.Way { return way(WireName, h.One, at(AddrTwo), nil) }

// Loopback is the way from the second host to itself.
func (h *Hosts) Loopback() harness.Way { return way(LoopName, h.Two, at("127.0.0.1"), nil) }

// Veth is the way between two containers' namespaces on a host, as direct as the kernel can.
func (h *Hosts) Veth(ctx context.Context) harness.Way {
	client, err := h.pair(ctx, "veth", "198.18.10.1", "198.18.10.2")
	return way(VethName, client, at("198.18.10.2"), err)
}

// pair creates two namespaces with a veth between them, and a server in the second.
func (h *Hosts) pair(ctx context.Context, name, from, to string) (harness.Space, error) {
	a, err := h.Bed.Space(ctx, name+"1")
	if err != nil {
		return "", err
	}
	b, err := h.Bed.Space(ctx, name+"2")
	if err != nil {
		return "", err
	}
	if err := h.wire(ctx, "eth0", a, from, b, to); err != nil {
		return "", err
	}
	_, err = h.serve(b, name)
	return a, err
}

// VXLAN is the kernel's overlay between the hosts, which Swarm's own networks use.
func (h *Hosts) VXLAN(ctx context.Context) harness.Way {
	const script = `ip link add overlay type vxlan id 42 local $0 remote $1 dstport 4799
		ip addr add $2/24 dev overlay; ip link set overlay mtu 1450 up`
	_, err := h.Bed.Output(h.Bed.Command(ctx, h.One, "sh", "-ec", script, AddrOne, AddrTwo, "198.18.20.1"))
	if err == nil {
		_, err = h.Bed.Output(h.Bed.Command(ctx, h.Two, "sh", "-ec", script, AddrTwo, AddrOne, "198.18.20.2"))
	}
	return way(VXLANName, h.One, at("198.18.20.2"), err)
}

// DNAT is the way from one container to another through a virtual address that the host's iptables translate.
func (h *Hosts) DNAT(ctx context.Context) harness.Way {
	client, err := h.dnat(ctx)
	return way(DNATName, client, at("198.18.42.1"), err)
}

func (h *Hosts) dnat(ctx context.Context) (harness.Space, error) {
	var spaces [3]harness.Space
	for i, name := range []string{"dnat", "dnat1", "dnat2"} {
		var err error
		if spaces[i], err = h.Bed.Space(ctx, name); err != nil {
			return "", err
		}
	}
	host, client, server := spaces[0], spaces[1], spaces[2]
	if err := h.wire(ctx, "c", host, "198.18.40.1", client, "198.18.40.2"); err != nil {
		return "", err
	}
	if err := h.wire(ctx, "s", host, "198.18.41.1", server, "198.18.41.2"); err != nil {
		return "", err
	}
	if err := h.Bed.Sh(ctx, client, "ip route add default via 198.18.40.1"); err != nil {
		return "", err
	}
	if err := h.Bed.Sh(ctx, server, "ip route add default via 198.18.41.1"); err != nil {
		return "", err
	}
	if err := h.Bed.Sh(ctx, host, `echo 1 >/proc/sys/net/ipv4/ip_forward
		iptables -w -t nat -A PREROUTING -d 198.18.42.1 -p tcp --dport 9000 \
			-j DNAT --to-destination 198.18.41.2:9000`); err != nil {
		return "", err
	}
	_, err := h.serve(server, "dnat")
	return client, err
}
