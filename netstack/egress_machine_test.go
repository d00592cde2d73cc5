package netstack

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// What the threat model says about a task and its own machine.

// A task to which the machine is open reaches a server that listens on all addresses, as a client on that machine. It
// does not reach one that listens on the loopback address, and from an internal network it reaches neither.
func TestEgressToOwnMachine(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		w := newTestWorld(t)
		n := w.node("100.127.0.1", nil)
		open, internal := w.task(n, "10.1.0.10"), w.task(n, "10.2.0.10")
		n.set(egressTables())
		for name, tt := range map[string]struct {
			task    *testTask
			listens string
			reached bool
		}{
			"all addresses":         {open, "0.0.0.0", true},
			"the machine's address": {open, outwardAddr.String(), true},
			"loopback":              {open, "127.0.0.1", false},
			"an internal network":   {internal, "0.0.0.0", false},
		} {
			t.Run(name, func(t *testing.T) {
				ln, err := net.Listen("tcp4", tt.listens+":0")
				if err != nil {
					t.Fatal(err)
				}
				defer ln.Close()
				to := netip.AddrPortFrom(outwardAddr, ln.Addr().(*net.TCPAddr).AddrPort().Port())
				c, err := tt.task.dial(t.Context(), to.String())
				if err == nil {
					defer c.abort()
				}
				if !tt.reached {
					if !errors.Is(err, errRefused) {
						t.Errorf("got %v, want refused", err)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				served, err := ln.Accept()
				if err != nil {
					t.Fatal(err)
				}
				defer served.Close()
				if from := served.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(); from != outwardAddr {
					t.Errorf("the server sees the client %s, want %s", from, outwardAddr)
				}
			})
		}
	})
}

func TestClosedMachine(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		const published, web = 8080, 8443
		at := func(port uint16) string { return netip.AddrPortFrom(outwardAddr, port).String() }

		m := newListedMachine(t)
		m.firewall.SetServed(func(_ string, to netip.AddrPort) bool {
			return to.Port() == published || to.Port() == web
		})
		a := m.startWith(t, "", nil)
		mustWork(t, m.dial(t, "tcp", at(5432)))
		m.egress.SetMachine(firewall.MachineRule{Closed: true})

		before := m.out.count()
		if !m.refused(t, at(5433)) {
			t.Error("a port of the machine is not refused")
		}
		_, _ = m.dialUDP(t, "10.0.16.2:4001", at(8125)).Write([]byte("x"))
		want := []firewall.MachinePort{
			{Service: "s", Protocol: "tcp", Port: 5432, StillOpen: true},
			{Service: "s", Protocol: "tcp", Port: 5433},
			{Service: "s", Protocol: "udp", Port: 8125},
		}
		polltest.Until(t, "the ports are recorded", func() bool {
			return slices.Equal(m.firewall.MachinePorts(), want)
		})
		if m.out.count() != before {
			t.Error("something has left")
		}
		mustWork(t, m.dial(t, "tcp", at(published)), m.dial(t, "tcp", "203.0.113.9:5432"))

		withSites := *m.tables
		serve := func(c net.Conn) { _ = c.Close() }
		withSites.SitePorts = map[uint16]func(net.Conn){web: serve, 443: serve}
		withSites.Ports = append(slices.Clone(withSites.Ports), Port{Protocol: "tcp", Port: web, Serve: serve})
		a.set(&withSites)
		judge := func(port uint16) verdict {
			to := netip.AddrPortFrom(outwardAddr, port)
			return a.proxy.live.Load().egress.judge(addr("10.0.16.2"), to, "tcp", firewall.Pass{})
		}
		if judge(web).site == nil {
			t.Error("the sites would see the machine instead of the task")
		}
		if v := judge(443); v.allows() {
			t.Errorf("a web server of the machine in front of the sites: got %+v, want a refusal", v)
		}

		m.egress.SetMachine(firewall.MachineRule{Closed: true, Hosts: []string{"host-gateway"}})
		mustWork(t, m.dial(t, "tcp", at(5433)), m.dial(t, "udp", at(8125)))
	})
}

// The test asks only for the decision, and sends nothing.
func TestMetadataIsClosed(t *testing.T) {
	m := newListedMachine(t)
	a := m.startWith(t, "", nil)
	polltest.Until(t, "the stack runs", func() bool { return a.proxy.live.Load() != nil })
	e := a.proxy.live.Load().egress

	for to, want := range map[string]bool{
		"100.100.100.200:80": false, "168.63.129.16:80": false, "168.63.129.16:32526": false,
		"[64:ff9b::100.100.100.200]:80": false, "[fd20:ce::254]:80": false, "[fd00:42::42]:80": false,
		"168.63.129.16:53": true, "100.100.100.100:53": true, "100.100.100.201:80": true, "[fd20:ce::253]:80": true,
	} {
		for _, protocol := range []string{"tcp", "udp"} {
			v := e.judge(addr("10.0.16.2"), netip.MustParseAddrPort(to), protocol, firewall.Pass{})
			if v.allows() != want {
				t.Errorf("%s to %s: allowed is %t, want %t", protocol, to, v.allows(), want)
			}
		}
	}
}
