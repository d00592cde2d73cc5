package peers

import (
	"context"
	"errors"
	"fmt"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/line"
	"github.com/meshswarm/meshswarm/integration/bench/loads"
)

// The hosts' addresses on the wire between them (RFC 2544: networks for benchmarks).
const (
	AddrOne = "198.18.0.1"
	AddrTwo = "198.18.0.2"
)

// Hosts are two simulated machines with a wire or a line: namespaces, and devices with an MTU of 1500.
type Hosts struct {
	Bed      *harness.Bed
	One, Two harness.Space
	// Line is nil if the hosts have a wire, which is a veth.
	Line *line.Line
}

// NewHosts creates the hosts, with the benchmark's server on the second. The zero shape gives them a wire.
func NewHosts(ctx context.Context, bed *harness.Bed, shape line.Shape) (*Hosts, error) {
	h := &Hosts{Bed: bed}
	var err error
	if h.One, err = bed.Space(ctx, "one"); err != nil {
		return nil, err
	}
	if h.Two, err = bed.Space(ctx, "two"); err != nil {
		return nil, err
	}
	if shape == (line.Shape{}) {
		err = h.gateways(ctx)
	} else {
		err = h.line(ctx, shape)
	}
	if err != nil {
		return nil, err
	}
	_, err = h.serve(h.Two, "two")
	return h, err
}

// gateways connects the hosts by a wire, and makes each the other's default gateway: some programs look for the
// interface of the default route.
func (h *Hosts) gateways(ctx context.Context) error {
	if err := h.wire(ctx, "wire", h.One, AddrOne, h.Two, AddrTwo); err != nil {
		return err
	}
	const route = "ip route add default via "
	return errors.Join(h.Bed.Sh(ctx, h.One, route+AddrTwo), h.Bed.Sh(ctx, h.Two, route+AddrOne))
}

// line connects the hosts by a line, which runs until the bed is closed. They have no default route, so a node
// that asks a registry for an image does not wait for it.
func (h *Hosts) line(ctx context.Context, shape line.Shape) (err error) {
	if h.Line, err = line.Open(shape, "line", string(h.One), string(h.Two)); err != nil {
		return err
	}
	running, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- h.Line.Run(running) }()
	h.Bed.Defer(func() error { stop(); return <-ended })
	// The devices hold any burst, so that only the line's own queue drops packets.
	const up = "ip addr add %s/24 dev line; ip link set line txqueuelen 10000 up"
	return errors.Join(h.Bed.Sh(ctx, h.One, fmt.Sprintf(up, AddrOne)), h.Bed.Sh(ctx, h.Two, fmt.Sprintf(up, AddrTwo)))
}

// Congestion sets the congestion control of new TCP connections in some namespaces. It is an attribute of their routes,
// because a namespace's sysctl takes only the algorithms that the machine allows to all users. An empty name
// changes nothing.
func (h *Hosts) Congestion(ctx context.Context, name string, spaces ...harness.Space) error {
	if name == "" {
		return nil
	}
	for _, s := range spaces {
		err := h.Bed.Sh(ctx, s, `ip -4 route show table all | grep -v ^broadcast |
			while read -r route; do ip route change $route congctl `+name+`; done`)
		if err != nil {
			return err
		}
	}
	return nil
}

// Offloads turns segmentation and coalescing at the ends of the wire on or off. Off is as expensive as a real wire,
// where each packet is handled separately. Checksums stay with the "card", because every real one computes them.
func (h *Hosts) Offloads(ctx context.Context, on bool) error {
	word := map[bool]string{true: "on", false: "off"}[on]
	for _, s := range []harness.Space{h.One, h.Two} {
		if err := h.Bed.Sh(ctx, s, fmt.Sprintf("ethtool -K wire tso %s gso %[1]s gro %[1]s", word)); err != nil {
			return err
		}
	}
	return nil
}

// wire connects two namespaces by a veth whose ends have the same name.
func (h *Hosts) wire(ctx context.Context, name string, a harness.Space, addrA string, b harness.Space,
	addrB string) error {
	return h.Bed.Sh(ctx, "", fmt.Sprintf(`ip link add %[1]s netns %[2]s type veth peer name %[1]s netns %[4]s
		ip -n %[2]s addr add %[3]s/24 dev %[1]s; ip -n %[2]s link set %[1]s up
		ip -n %[4]s addr add %[5]s/24 dev %[1]s; ip -n %[4]s link set %[1]s up`, name, a.Name(), addrA, b.Name(),
		addrB))
}

// serve starts the benchmark's server in a namespace.
func (h *Hosts) serve(in harness.Space, label string) (*harness.Process, error) {
	return h.Bed.Start(in, "serve-"+label, h.Bed.Self, "serve")
}

// at returns the server's address at an IP address.
func at(ip string) string { return fmt.Sprintf("%s:%d", ip, loads.Port) }

// way returns a Way from the result of a set-up.
func way(name string, client harness.Space, addr string, err error) harness.Way {
	w := harness.Way{Name: name, Client: client, Addr: addr}
	if err != nil {
		w.Missing = harness.Reason(err)
	}
	return w
}
