package sandbox_test

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/netstack/sandbox/sandboxtest"
)

// noNamespacesEnv makes the task forbid further network namespaces before it starts its sandbox.
const noNamespacesEnv = "MESHSWARM_TEST_NO_NAMESPACES"

// served has the datagrams that the task's servers have got.
var served = make(chan string, 1024)

func echoDatagrams(c net.PacketConn) {
	for b := make([]byte, 512); ; {
		n, from, err := c.ReadFrom(b)
		if err != nil {
			return
		}
		served <- string(b[:n])
		_, _ = c.WriteTo(b[:n], from)
	}
}

// ask sends a text from an IP address of the task, and returns the first answer, or the error as a text.
func ask(network, from, to, text string) (string, error) {
	local := netip.AddrPortFrom(netip.MustParseAddr(from), 0)
	dialer := net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(local)}
	if network == "tcp" {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(local)
	}

	c, err := dialer.Dial(network, to)
	if err != nil {
		return err.Error(), nil
	}
	defer c.Close()

	answer, err := exchange(c, text)
	if err != nil {
		return err.Error(), nil
	}
	return answer, nil
}

func exchange(c net.Conn, text string) (string, error) {
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(c, text); err != nil {
		return "", err
	}

	b := make([]byte, 512)
	n, err := c.Read(b)
	return string(b[:n]), err
}

// answerDNS plays the node: it answers each message at a sandbox's DNS sockets with a name in front, until stop.
func answerDNS(t *testing.T, h *sandbox.Handover, name string) (stop func()) {
	t.Helper()
	udp, tcp, err := h.DNS()
	if err != nil {
		t.Fatal(err)
	}

	var servers sync.WaitGroup
	servers.Go(func() {
		for b := make([]byte, 512); ; {
			n, from, err := udp.ReadFrom(b)
			if err != nil {
				return
			}
			if string(b[:n]) == "neighbor" {
				t.Error("a neighbor's datagram has reached the DNS socket")
			}
			_, _ = udp.WriteTo(fmt.Appendf(nil, "%s: %s", name, b[:n]), from)
		}
	})
	servers.Go(func() {
		for b := make([]byte, 512); ; {
			c, err := tcp.Accept()
			if err != nil {
				return
			}
			n, _ := c.Read(b)
			_, _ = fmt.Fprintf(c, "%s: %s", name, b[:n])
			c.Close()
		}
	})

	stop = func() {
		udp.Close()
		tcp.Close()
		h.Close()
		servers.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// expectAnswer asks over UDP and TCP.
func (h *host) expectAnswer(from, to, want string) {
	h.t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		if got := h.do("ask %s %s %s query", network, from, to); got != want {
			h.t.Errorf("%s from %s to %s: got %q, want %q", network, from, to, got, want)
		}
	}
}

// A task binds port 53 of all its addresses, and still reaches the node at 127.0.0.11.
func TestTaskIsNameServer(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		h := start(t, spec(kind, 5))
		answerDNS(t, h.requestHandover(), "node")
		h.do("serve udp4 0.0.0.0:53")
		h.do("serve udp6 [::]:53")
		h.do("listen :53")

		for _, from := range []string{"0.0.0.0", "127.0.0.1", "10.0.16.5", "10.0.17.5"} {
			h.expectAnswer(from, "127.0.0.11:53", "node: query")
		}
		h.expectAnswer("0.0.0.0", "127.0.0.1:53", "query")
		h.expectAnswer("0.0.0.0", "10.0.16.5:53", "query")
		h.expectAnswer("::", "[::1]:53", "query")
	})
}

func TestDNSAddress(t *testing.T) {
	for name, tc := range map[string]struct {
		spec         sandbox.Spec
		noNamespaces string
		at           string
		warnings     int
	}{
		"without networks":         {at: "127.0.0.11:53"},
		"beside the engine":        {spec: sandbox.Spec{BesideEngine: true}, at: "127.0.0.12:53"},
		"without second namespace": {noNamespaces: "1", at: "127.0.0.11:53", warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(noNamespacesEnv, tc.noNamespaces)
			h := start(t, tc.spec)
			handover := h.requestHandover()
			if len(handover.Warnings) != tc.warnings {
				t.Errorf("warnings: %q, want %d", handover.Warnings, tc.warnings)
			}

			answerDNS(t, handover, "node")
			h.expectAnswer("0.0.0.0", tc.at, "node: query")
		})
	}
}

// What a task asks while no agent runs is answered by the next one.
func TestQueryWaitsForTheNode(t *testing.T) {
	h := start(t, sandbox.Spec{})
	h.requestHandover().Close()
	h.do("dial 127.0.0.11:53")
	h.do("say query")

	handover := h.requestHandover()
	defer handover.Close()
	udp, tcp, err := handover.DNS()
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	defer tcp.Close()

	c, err := tcp.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got, err := exchange(c, "reply"); got != "query" {
		t.Errorf("the next agent reads %q, %v", got, err)
	}
}

// Of the sandboxes that have joined a namespace, the oldest gets the queries.
func TestDNSAfterASandboxHasLeft(t *testing.T) {
	h := start(t, sandbox.Spec{})
	h.requestHandover().Close()
	join := func(name string) (leave func()) {
		joined := &host{t: t, dir: t.TempDir()}
		if err := (sandbox.Spec{Joins: true, BesideEngine: true}).Write(joined.dir); err != nil {
			t.Fatal(err)
		}
		pid, _ := strconv.Atoi(h.do("join %s", joined.dir))
		stop := answerDNS(t, joined.requestHandover(), name)
		leave = sync.OnceFunc(func() {
			stop()
			_ = syscall.Kill(pid, syscall.SIGTERM)
		})
		t.Cleanup(leave)
		return leave
	}
	leave := join("first")
	join("second")
	h.expectAnswer("0.0.0.0", "127.0.0.12:53", "first: query")

	leave()
	polltest.Until(t, "the first one's device is gone", func() bool {
		return !strings.Contains(h.do("devices"), sandbox.DNSDevice+"1")
	})
	h.expectAnswer("0.0.0.0", "127.0.0.12:53", "second: query")
}

// The data plane passes on no packet to a loopback address. If it did, the task's kernel would drop it.
func TestNeighborDoesNotReachLoopback(t *testing.T) {
	kinds(t, func(t *testing.T, kind sandbox.Kind) {
		h := start(t, spec(kind, 5))
		handover := h.requestHandover()
		answerDNS(t, handover, "node")
		h.do("serve udp4 0.0.0.0:7")
		send := func(from, to, text string) {
			datagram := netstacktest.Datagram(from, to, []byte(text))
			if err := sandboxtest.Send(&handover.Devices[0], datagram); err != nil {
				t.Fatal(err)
			}
		}

		send("10.0.16.6:4000", "127.0.0.1:7", "neighbor")
		send("10.0.16.6:4000", "127.0.0.11:53", "neighbor")
		send("127.0.0.11:53", "127.0.0.1:7", "neighbor")
		send("127.0.0.11:53", "10.0.16.5:7", "neighbor")
		send("10.0.16.6:4000", "10.0.16.5:7", "allowed")

		if got := h.do("served"); got != "allowed" {
			t.Errorf("the task's server has got the datagram %q", got)
		}
		h.expectAnswer("0.0.0.0", "127.0.0.11:53", "node: query")
	})
}

// The node asks a task's name servers through sockets of the task, for many queries at once.
func TestDial(t *testing.T) {
	a, b := start(t, spec(sandbox.KindPacket, 5)), start(t, spec(sandbox.KindPacket, 6))
	handover := a.requestHandover()
	sw := sandboxtest.NewSwitch()
	defer sw.Close()
	sw.Connect(handover)
	sw.Connect(b.requestHandover())
	b.do("serve udp4 0.0.0.0:53")
	b.do("listen :53")

	var queries sync.WaitGroup
	for range 50 {
		for _, network := range []string{"udp", "tcp"} {
			queries.Go(func() {
				c, err := handover.Dial(t.Context(), network, netip.MustParseAddrPort("10.0.16.6:53"))
				if err != nil {
					t.Errorf("dial over %s: %v", network, err)
					return
				}
				defer c.Close()
				if got, err := exchange(c, "query"); got != "query" {
					t.Errorf("answer over %s: %q, %v", network, got, err)
				}
			})
		}
	}
	queries.Wait()
}
