package firewalls

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// newGuardedMachines is newMachines for tests that use this file.
func newGuardedMachines(t testing.TB, n int) *lab.Machines {
	t.Helper()
	s := lab.NewMachines(t, n)
	skiptest.Program(t, "nft", "nftables")
	skiptest.Program(t, "conntrack", "conntrack")
	skiptest.Program(t, "tinyproxy", "tinyproxy-bin")
	return s
}

// configure runs a command in the network of a machine ("3") or its router ("r3").
func configure(s *lab.Machines, where string, command ...string) {
	s.T.Helper()
	args := append([]string{"--net=/run/netns/" + s.Tag + "-" + where}, command...)
	if out, err := lab.Command("nsenter", nil, args...); err != nil {
		s.T.Fatalf("%s: %v %s", command, err, out)
	}
}

// Rules for firewall.
const anyTCP, anyUDP = "meta l4proto tcp", "meta l4proto udp"

func tcpWith(machine int) string { return anyTCP + " PEER " + lab.MachineAddr(machine) }

// firewall replaces the rules of a node's machine: of what other machines send to it or get from it, only what one of
// the matches of nftables allows passes.
func firewall(s *lab.Machines, i int, allowed ...string) {
	s.T.Helper()
	rules := "flush ruleset; table inet wall {"
	for _, c := range [][3]string{{"input", "iif", "ip saddr"}, {"output", "oif", "ip daddr"}} {
		rules += fmt.Sprintf(" chain %s { type filter hook %[1]s priority 0; policy drop; %s lo accept;", c[0], c[1])
		for _, match := range allowed {
			rules += " " + strings.ReplaceAll(match, "PEER", c[2]) + " accept;"
		}
		rules += " };"
	}
	s.Disturb()
	configure(s, fmt.Sprint(i), "nft", rules+" }")
}

// Kinds of NAT: one that keeps ports if they are free, as most home routers do, and one with a new port for each peer.
const coneNAT, symmetricNAT = "masquerade", "masquerade fully-random"

// behindNAT puts a router between a node's machine and the others. It lets in only what answers the machine.
func behindNAT(s *lab.Machines, i int, kind string) {
	s.T.Helper()
	router, inside := fmt.Sprintf("%s-r%d", s.Tag, i), fmt.Sprintf("10.89.%d.", i)
	node, port := fmt.Sprintf("%s-%d", s.Tag, i), fmt.Sprint("router", i)
	s.IP("netns", "add", router)
	s.T.Cleanup(func() { s.IP("netns", "del", router) })
	s.IP("-n", node, "link", "del", "eth0")
	s.IP("-n", node, "link", "add", "eth0", "type", "veth", "peer", "name", "in", "netns", router)
	s.IP("-n", router, "link", "add", "out", "type", "veth", "peer", "name", port, "netns", s.Tag+"-0")
	s.IP("-n", s.Tag+"-0", "link", "set", port, "master", "switch", "up")
	for _, device := range []string{"lo", "in", "out"} {
		s.IP("-n", router, "link", "set", device, "up")
	}
	s.IP("-n", router, "addr", "add", inside+"1/24", "dev", "in")
	s.IP("-n", router, "addr", "add", lab.MachineAddr(100+i)+"/24", "dev", "out")
	s.IP("-n", node, "addr", "add", inside+"2/24", "dev", "eth0")
	s.IP("-n", node, "link", "set", "eth0", "up")
	s.IP("-n", node, "route", "add", "default", "via", inside+"1")
	configure(s, fmt.Sprint("r", i), "sysctl", "-qw", "net.ipv4.ip_forward=1")
	configure(s, fmt.Sprint("r", i), "nft", `table ip router {
		chain translate { type nat hook postrouting priority 100; oifname "out" `+kind+`; }
		chain input { type filter hook input priority 0; iifname "out" drop; }
		chain forward { type filter hook forward priority 0; iifname "out" ct state new,invalid drop; }
	}`)
}

// httpProxy runs tinyproxy on the machine beside the nodes, and returns its URL. It connects to port 443 only, and asks
// for a password.
func httpProxy(s *lab.Machines, password string) string {
	s.T.Helper()
	config := filepath.Join(s.T.TempDir(), "tinyproxy.conf")
	text := "Port 3128\nListen " + lab.MachineAddr(254) + "\nTimeout 600\nConnectPort 443\n" +
		"BasicAuth node " + password + "\n"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		s.T.Fatal(err)
	}
	proxy := exec.CommandContext(s.T.Context(), "nsenter", "--net=/run/netns/"+s.Tag+"-0",
		"tinyproxy", "-d", "-c", config)
	if err := proxy.Start(); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = proxy.Wait() })
	addr := lab.MachineAddr(254) + ":3128"
	lab.Eventually(s.T, time.Minute, "the proxy", func() error {
		c, err := s.Dial(s.T.Context(), 1, "tcp", addr)
		if err != nil {
			return err
		}
		return c.Close()
	})
	return "http://node:" + password + "@" + addr
}

// loadBalancer passes connections to port 443 of the machine beside the nodes on to some addresses in turn, and returns
// its own. While onlyHTTP is set, it refuses TLS for relays and tunnels, like a firewall that reads the ClientHello.
func loadBalancer(s *lab.Machines, onlyHTTP *atomic.Bool, to ...string) string {
	s.T.Helper()
	ln, err := lab.OpenSocket(s, 0, func() (net.Listener, error) {
		return net.Listen("tcp",
			lab.MachineAddr(254)+":443")
	})
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = ln.Close() })
	ctx := s.T.Context()
	pass := func(client net.Conn, turn int) {
		defer client.Close()
		// The machines' links may be gone before a FIN has crossed them.
		defer context.AfterFunc(ctx, func() { _ = client.Close() })()
		hello := make([]byte, 16<<10)
		n, _ := client.Read(hello)
		if onlyHTTP.Load() &&
			(bytes.Contains(hello, []byte(rpc.ProtoRelay)) || bytes.Contains(hello, []byte(rpc.ProtoTunnel))) {
			return
		}
		server, err := s.Dial(ctx, 0, "tcp", to[turn%len(to)])
		if err != nil {
			server, err = s.Dial(ctx, 0, "tcp", to[(turn+1)%len(to)])
		}
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(server, io.MultiReader(bytes.NewReader(hello[:n]), client))
			_ = server.Close()
		}()
		_, _ = io.Copy(client, server)
	}
	go func() {
		for turn := 0; ; turn++ {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			go pass(client, turn)
		}
	}()
	return ln.Addr().String()
}
