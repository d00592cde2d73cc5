package netstack

import (
	"io"
	"net"
	"net/netip"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// newSiteMachine returns a machine whose gateway has a site that echoes.
func newSiteMachine(t *testing.T) *listedMachine {
	m := newListedMachine(t)
	m.tables.SitePorts = map[uint16]func(net.Conn){443: func(c net.Conn) {
		_, _ = io.Copy(c, c)
		_ = c.Close()
	}}
	return m
}

func wantDatagramDenied(t *testing.T, a *testAgent, c net.Conn) {
	t.Helper()
	registry := prometheus.NewRegistry()
	registry.MustRegister(a.proxy.metrics.egress.WithLabelValues("udp", "denied"))

	_, _ = c.Write([]byte("x"))
	polltest.Until(t, "the datagram is denied", func() bool {
		families, err := registry.Gather()
		return err == nil && families[0].GetMetric()[0].GetCounter().GetValue() > 0
	})
}

// The links here are in a network that leads outside, as the ingress network does.
func TestInternalTaskOnlyAnswers(t *testing.T) {
	m := newSiteMachine(t)
	m.internal = true
	a := m.startWith(t, "", nil)
	mustWork(t, m.dial(t, "tcp", "port"), m.dial(t, "udp", "port"))

	task := addr("10.0.16.2")
	for _, to := range []string{"203.0.113.9:80", "10.0.16.1:443"} {
		if !m.refused(t, to) {
			t.Errorf("%s is not refused", to)
		}
	}
	wantDatagramDenied(t, a, m.dial(t, "udp", "203.0.113.9:9"))
	if m.out.count() > 0 {
		t.Error("something has left")
	}
	if gateway := (&dnsView{proxy: a.proxy, atGateway: true}); gateway.AdmitQuery(task, "example.com") {
		t.Error("the gateway forwards the task's queries")
	}
}

// The old agent is one that lets internal tasks out.
func TestUpgradeEndsConnectionsOfInternalTasks(t *testing.T) {
	m := newSiteMachine(t)
	old := m.startWith(t, "", nil)
	clients := []net.Conn{m.dial(t, "tcp", "port"), m.dial(t, "udp", "port")}
	outgoing := []net.Conn{m.dial(t, "tcp", "203.0.113.9:80"), m.dial(t, "tcp", "10.0.16.1:443")}
	datagrams := m.dial(t, "udp", "203.0.113.9:9")
	mustWork(t, clients...)
	mustWork(t, append(outgoing, datagrams)...)

	// The port listens on loopback, so the node would not choose its socket for this peer.
	pub := old.proxy.live.Load().publish
	pub.mu.Lock()
	port := pub.ports[portKey{"udp", m.udp}]
	socket := port.open[0].udp
	pub.mu.Unlock()
	peer := udpClient{port: port.key, client: netip.MustParseAddrPort("203.0.113.9:5060"), local: socket.local}
	if port.openFrom(socket, peer, netip.MustParseAddrPort("10.0.16.3:53")) == nil {
		t.Fatal("no flow from the published port")
	}

	m.internal = true
	next := m.startWith(t, "", old)
	mustWork(t, clients...)
	for i, c := range outgoing {
		if _, err := roundTrip(c, 1); err == nil {
			t.Errorf("outgoing connection %d still works", i)
		}
	}
	wantDatagramDenied(t, next, datagrams)
	if next.proxy.live.Load().publish.udp.find(peer) != nil {
		t.Error("the task still sends from its published port")
	}
}
