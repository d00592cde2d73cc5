package state

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestParsePublishAt(t *testing.T) {
	addr := netip.MustParseAddr
	for _, tt := range []struct {
		value string
		want  []netip.Addr
		err   string
	}{
		{"127.0.0.1", []netip.Addr{addr("127.0.0.1")}, ""},
		{"10.0.0.5,::1", []netip.Addr{addr("10.0.0.5"), addr("::1")}, ""},
		{"::ffff:127.0.0.1", []netip.Addr{addr("127.0.0.1")}, ""},
		{"", nil, "write an address, such as 127.0.0.1"},
		{"localhost", nil, `"localhost" is not an IP address`},
		{"127.0.0.1, ::1", nil, `" ::1" is not an IP address`},
		{"127.0.0.1:80", nil, `"127.0.0.1:80" is not an IP address`},
		{"10.0.0.0/8", nil, `"10.0.0.0/8" is not an IP address`},
		{"0.0.0.0", nil, ""},
		{"127.0.0.1,::", nil, ":: stands for all addresses"},
		{"224.0.0.1", nil, "a port cannot listen at 224.0.0.1"},
		{"fe80::1%eth0", nil, "a port cannot listen at fe80::1%eth0"},
		{"127.0.0.1,127.0.0.1", nil, "127.0.0.1 is listed twice"},
		{"10.0.0.1,10.0.0.2,10.0.0.3,10.0.0.4,10.0.0.5,10.0.0.6,10.0.0.7,10.0.0.8,10.0.0.9,10.0.0.10," +
			"10.0.0.11,10.0.0.12,10.0.0.13,10.0.0.14," +
			"10.0.0.15,10.0.0.16,10.0.0.17", nil, "17 addresses: a port can have 16"},
	} {
		got, err := ParsePublishAt(tt.value)
		if !slices.Equal(got, tt.want) || (err != nil) != (tt.err != "") ||
			(err != nil && !strings.Contains(err.Error(), tt.err)) {
			t.Errorf("%q: %v, %v; want %v, %q", tt.value, got, err, tt.want, tt.err)
		}
	}
}

func TestNowherePublished(t *testing.T) {
	p := swarm.PortConfig{PublishedPort: 5432}
	labels := map[string]string{LabelPublish + "5432/tcp": "10.0.0.5,10.0.0.6"}
	node := func(s swarm.NodeState, elsewhere ...string) *Node {
		return &Node{Status: swarm.NodeStatus{State: s}, PortsElsewhere: elsewhere}
	}
	lacks, has, down := node(swarm.NodeStateReady, "5432/tcp"), node(swarm.NodeStateReady, "5432/udp"),
		node(swarm.NodeStateDown)
	want := "port 5432/tcp is open on no node: none has the address 10.0.0.5 or 10.0.0.6 to publish on"
	for _, tt := range []struct {
		name   string
		nodes  []*Node
		labels map[string]string
		want   string
	}{
		{"one has it", []*Node{lacks, has}, labels, ""},
		{"one without containers has it", []*Node{lacks, node(swarm.NodeStateDisconnected)}, labels, ""},
		{"none has it", []*Node{lacks, lacks, down}, labels, want},
		{"all are down", []*Node{down}, labels, ""},
		{"the label has gone", []*Node{lacks}, nil, ""},
	} {
		if got := NowherePublished(tt.nodes, tt.labels, p); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}
