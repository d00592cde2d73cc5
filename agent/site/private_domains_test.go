package site

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/state"
)

// hasAddrs gives the node's machine some addresses, each with the length of its subnet.
func (n *node) hasAddrs(prefixes ...string) {
	var addrs []net.Addr
	for _, text := range prefixes {
		ip, subnet, _ := net.ParseCIDR(text)
		addrs = append(addrs, &net.IPNet{IP: ip, Mask: subnet.Mask})
	}
	n.machine.interfaceAddrs = func() ([]net.Addr, error) { return addrs, nil }
}

func TestPrivateDomains(t *testing.T) {
	n := newNode(t)
	n.hasAddrs("198.51.100.2/24", "2001:db8:1::2/64", "3fff::2/20")
	n.a.Nodes = map[string]state.AssignedNode{"other": {
		Mesh: state.MeshIdentity{Endpoint: netip.MustParseAddrPort("192.0.2.1:4789")}, WebAddrs: "192.0.2.80",
	}}
	n.sites("s", "a.internal:80,http,default *.home.arpa:80,http a.localhost:80,http a.test:80,http "+
		"open.internal:80,http,public open.localhost:80,http,public all.internal:80,http,allow=0.0.0.0/0,allow=::/0")
	n.task("s", "t", says("s"))

	for _, c := range []struct {
		name           string
		from           origin
		private, local int
	}{
		{"loopback", origin{addr: "127.0.0.9"}, 200, 200},
		{"loopback in IPv6", origin{addr: "::1"}, 200, 200},
		{"a task in a pool of public addresses", origin{addr: "203.0.113.9", isTask: true}, 200, 200},
		{"a LAN", origin{addr: "192.168.1.2"}, 200, 403},
		{"a VPN", origin{addr: "100.101.1.2"}, 200, 403},
		{"a unique local address", origin{addr: "fd7a::1"}, 200, 403},
		{"a link-local address", origin{addr: "fe80::1"}, 200, 403},
		{"the machine", origin{addr: "198.51.100.2"}, 200, 403},
		{"the machine's IPv6 subnet", origin{addr: "2001:db8:1::77"}, 200, 403},
		{"another node", origin{addr: "192.0.2.1"}, 200, 403},
		{"a router in front of a node", origin{addr: "192.0.2.80"}, 403, 403},
		{"the machine's public IPv4 subnet", origin{addr: "198.51.100.3"}, 403, 403},
		{"a provider's IPv6 range", origin{addr: "3fff::3"}, 403, 403},
		{"another IPv6 subnet", origin{addr: "2001:db8:2::77"}, 403, 403},
		{"a stand-in", origin{addr: "240.1.2.3"}, 403, 403},
		{"the internet", origin{addr: "203.0.113.9"}, 403, 403},
	} {
		for host, want := range map[string]int{
			"a.internal": c.private, "A.Internal.:8080": c.private, "unknown.test": c.private,
			"nas.home.arpa": c.private, "a.localhost": c.local,
			"a.test": 200, "open.internal": 200, "open.localhost": 200, "all.internal": 200,
		} {
			if got := n.statusFor(c.from, host, "/"); got != want {
				t.Errorf("%s gets %d for %s, want %d", c.name, got, host, want)
			}
		}
	}
}

func TestPrivateDomainsBehindProxies(t *testing.T) {
	const trusted, cdn, untrusted = "10.0.0.2", "198.51.100.7", "10.0.0.3"
	n := newNode(t)
	n.hasAddrs()
	n.sites("s", "a.internal:80,http", func(w *state.AssignedWeb) {
		w.Settings.TrustedProxies = []netip.Prefix{
			netip.MustParsePrefix(trusted + "/32"), netip.MustParsePrefix(cdn + "/32"),
		}
	})
	n.task("s", "t", says("s"))

	for _, c := range []struct {
		from      origin
		forwarded string
		want      int
	}{
		{origin{addr: trusted}, "", 200},
		{origin{addr: trusted}, "192.168.1.2:5000", 200},
		{origin{addr: trusted}, "203.0.113.9", 403},
		{origin{addr: trusted}, "192.168.1.2, 203.0.113.9", 403},
		{origin{addr: trusted}, "unknown", 403},
		{origin{addr: trusted}, "192.168.1.2, " + cdn, 200},
		{origin{addr: trusted, isTask: true}, "203.0.113.9", 403},
		{origin{addr: cdn}, "", 403},
		{origin{addr: untrusted}, "192.168.1.2", 200},
		{origin{addr: untrusted}, "192.168.1.2, 203.0.113.9", 403},
		{origin{addr: untrusted, isTask: true}, "203.0.113.9", 200}, // an application that calls its back end
		{origin{addr: "203.0.113.9"}, "192.168.1.2", 403},
	} {
		if got := n.statusFor(c.from, "a.internal", "/", "X-Forwarded-For: "+c.forwarded); got != c.want {
			t.Errorf("%+v gets %d for the client %q, want %d", c.from, got, c.forwarded, c.want)
		}
	}

	n.sites("s", "a.internal:80,http", balancerAtLocalhost)
	for addr, want := range map[string]int{"192.168.1.2": 200, "203.0.113.9": 403} {
		c := n.raw(1, "PROXY TCP4 "+addr+" 192.0.2.1 1 80\r\nGET / HTTP/1.1\r\nHost: a.internal\r\n\r\n")
		if got := status(c); got != want {
			t.Errorf("%s gets %d through the PROXY protocol, want %d", addr, got, want)
		}
	}
}

func TestMachineChangesItsSubnet(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		former, next := netip.MustParseAddr("2001:db8:1::7"), netip.MustParseAddr("2001:db8:2::7")
		n.hasAddrs("2001:db8:1::2/64")
		if !n.machine.isNeighbor(former) {
			t.Errorf("%s is no neighbor at first", former)
		}

		n.hasAddrs("2001:db8:2::2/64")
		<-time.After(2 * machineMemory)
		if n.machine.isNeighbor(former) || !n.machine.isNeighbor(next) {
			t.Errorf("the machine's subnets are still %v", n.machine.subnets)
		}
	})
}

func TestRefusalsAreRecorded(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		var got []string
		n.cfg.Record = func(_ logs.Source, r logs.Request) { got = append(got, string(r.AppendLine(nil))) }
		n.hasAddrs()
		n.sites("s", "a.internal:80 a.test:80,allow=10.0.0.0/8 log.test:80,allow=10.0.0.0/8,log", withPools)
		request := func(from origin, host, path string) {
			n.statusFor(from, host, path)
			synctest.Wait()
		}

		outsider := origin{addr: "203.0.113.9"}
		request(outsider, "a.internal", "/first")
		request(outsider, "a.internal", "/flood")
		<-time.After(time.Second)
		request(outsider, "a.internal", "/later")
		request(outsider, "a.test", "/")
		request(origin{addr: "10.232.1.5", isTask: true}, "a.test", "/")
		request(outsider, "log.test", "/")

		want := []string{
			"403 GET a.internal/first dur=0ms reason=private-domain-needs-public",
			"403 GET a.internal/later dur=0ms reason=private-domain-needs-public",
			"403 GET a.test/ dur=0ms reason=task-needs-own-subnet-in-allow",
			"403 GET log.test/ dur=0ms reason=not-in-allow client=203.0.113.9 bytes=14",
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("the records differ (-want +got):\n%s", diff)
		}
	})
}
