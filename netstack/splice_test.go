package netstack

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// copying returns how many directions of connections have a goroutine.
func copying() int {
	b := make([]byte, 4<<20)
	return strings.Count(string(b[:runtime.Stack(b, true)]), "(*half).run(")
}

// Idle connections through a published port have no goroutine. They continue when either side sends, and end when
// either side ends or the task leaves.
func TestIdleConnections(t *testing.T) {
	usual := idleAfter
	idleAfter = 20 * time.Millisecond
	t.Cleanup(func() { idleAfter = usual })
	n := publishingNode(t, node1, loopback, nil)
	task := n.task(t, TUN, "10.0.16.3")
	port := freePort(t, "tcp")
	tables := vipTables(on(3))
	tables.Ports = []Port{{Protocol: "tcp", Port: port, Target: 80, Backends: []PortBackend{{Addr: addr("10.0.16.3")}}}}
	l, err := task.Listen(netip.MustParseAddrPort("10.0.16.3:80"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	n.set(tables)
	polltest.Until(t, "the port is open", func() bool {
		c, err := net.Dial("tcp", net.JoinHostPort(loopback, fmt.Sprint(port)))
		if err != nil {
			return false
		}
		_ = c.Close()
		s, err := l.Accept()
		if err == nil {
			_ = s.Close()
		}
		return err == nil
	})
	const pairs = 20
	var clients []*net.TCPConn
	server := make(map[*net.TCPConn]net.Conn)
	for i := range byte(pairs) {
		clients = append(clients, dialPublished(t, port))
		if _, err := clients[i].Write([]byte{i}); err != nil {
			t.Fatal(err)
		}
	}
	for range pairs {
		s, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		_ = s.SetDeadline(time.Now().Add(2 * time.Minute))
		var i [1]byte
		if _, err := io.ReadFull(s, i[:]); err != nil {
			t.Fatal(err)
		}
		server[clients[i[0]]] = s
	}
	of := func(c *net.TCPConn) net.Conn { return server[c] }
	idle := func() {
		t.Helper()
		polltest.Until(t, "all are idle", func() bool { return copying() == 0 })
	}
	say := func(from, to net.Conn, what string) {
		t.Helper()
		got := make([]byte, len(what))
		if _, err := io.WriteString(from, what); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(to, got); err != nil || string(got) != what {
			t.Fatalf("%q came, %v; want %q", got, err, what)
		}
	}
	for round := range 3 {
		idle()
		for i, c := range clients {
			say(c, of(c), fmt.Sprint("client ", round, i))
		}
		idle()
		for i, c := range clients {
			say(of(c), c, fmt.Sprint("server ", round, i))
		}
	}
	ended := func(c net.Conn, want error) {
		t.Helper()
		if n, err := c.Read(make([]byte, 1)); n != 0 || !errors.Is(err, want) {
			t.Errorf("%d bytes, %v; want %v", n, err, want)
		}
	}
	idle()
	_ = clients[0].CloseWrite()
	ended(of(clients[0]), io.EOF)
	say(of(clients[0]), clients[0], "the other direction goes on")
	_ = of(clients[1]).Close()
	ended(clients[1], io.EOF)
	idle()
	tables.Ports[0].Backends = nil
	n.set(tables)
	for _, c := range clients[2:] {
		ended(c, syscall.ECONNRESET)
	}
}
