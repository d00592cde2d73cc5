package rpc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/secrets"
)

// managerPair is a leader and a follower of one swarm. The follower opens tunnels to the leader and has a relay.
func managerPair(t *testing.T, setup func(*Server)) (leader, follower *harness) {
	t.Helper()
	leader = newHarness(t, Limits{}, setup)
	follower = newHarness(t, Limits{}, func(s *Server) {
		id := leader.identity("manager2", secrets.RoleManager)
		s.cfg.Identity = func() *secrets.Identity { return id }
		s.cfg.Managers = func() []string { return []string{leader.addr} }
		r, err := relay.NewServer(nil)
		if err != nil {
			t.Fatal(err)
		}
		s.cfg.Relay = r.Serve
		s.Handle(PathJoin, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			WriteError(w, NotLeader(leader.addr))
		}))
	})
	return leader, follower
}

// except dials everything but one address.
func except(addr string) dialFunc {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		if to == addr {
			return nil, errors.New("a firewall is in the way")
		}
		return new(net.Dialer).DialContext(ctx, network, to)
	}
}

// TestTunnel: a node that reaches only one manager can call the others, and join a swarm that another one leads. What
// is at the other end of a tunnel is verified as always, and a tunnel leads only to managers.
func TestTunnel(t *testing.T) {
	seen := make(chan JoinRequest, 10)
	var handler http.Handler
	leader, follower := managerPair(t, func(s *Server) {
		s.handle(post("/who", AccessMember), whoami)
		s.Handle(PathJoin, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(w, r) }))
	})
	token := mustToken(t, leader.authority)
	handler = leader.joiner(token, seen)
	id, _, err := join(t.Context(), except(leader.addr), follower.addr, token, JoinRequest{})
	if err != nil {
		t.Fatal(err)
	}
	client := func(reached ...string) *Client {
		t.Helper()
		c, err := NewClient(ClientConfig{
			Identity: func() *secrets.Identity { return id },
			Dial:     except(leader.addr),
			Reached:  func() []string { return reached },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	var got string
	if err := client(follower.addr).Call(t.Context(), leader.addr, "/who", nil, &got); err != nil || got != "new1" {
		t.Errorf("through the follower: %q, %v", got, err)
	}
	if err := client().Call(t.Context(), leader.addr, "/who", nil, &got); !errors.Is(err, ErrUnreachable) {
		t.Errorf("without a manager in reach: %v", err)
	}
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	c, err := dialTunnel(t.Context(), DialTCP, id.ClientTLS(), follower.addr, other.Addr().String())
	if err == nil {
		_ = c.Close()
		t.Error("there is a tunnel to an address that is no manager's")
	}
}

// TestRelayAccess: only members reach a relay, under the name in their certificate, and a removed one is cut off.
func TestRelayAccess(t *testing.T) {
	leader, follower := managerPair(t, nil)
	foreign := follower.client(follower.identity("node1", secrets.RoleWorker))
	if c, err := foreign.DialRelay(t.Context(), follower.addr); err == nil {
		t.Error("a node of another CA reaches the relay")
		_ = c.Close()
	}
	ended(t, rawTLS(t, follower.addr, nil, ProtoRelay))

	connect := func(node string) relay.Conn {
		t.Helper()
		c, err := leader.client(leader.identity(node, secrets.RoleWorker)).DialRelay(t.Context(), follower.addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	one, two := connect("node1"), connect("node2")
	if one.Relay != "manager2" {
		t.Errorf("the relay is %q", one.Relay)
	}
	frame := func(node string) []byte { return append([]byte{0, 5, byte(len(node))}, node+"hello"...) }
	got := make([]byte, 100)
	polltest.Until(t, "a datagram from node1", func() bool { // node2 may not be known yet
		if _, err := one.Write(frame("node2")); err != nil {
			t.Fatal(err)
		}
		_ = two.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		n, _ := two.Read(got)
		return bytes.Contains(got[:n], frame("node1"))
	})
	follower.remove("node1")
	ended(t, one)
}

// httpProxy is a proxy that knows CONNECT, and wants a password.
func httpProxy(t *testing.T) (addr string, connections *sync.Map) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	connections = &sync.Map{}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		_ = ln.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer c.Close()
				req, err := http.ReadRequest(bufio.NewReader(c))
				if err != nil {
					return
				}
				if req.Header.Get("Proxy-Authorization") != "Basic bWU6cEBzcw==" {
					_, _ = io.WriteString(c, "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
					return
				}
				connections.Store(req.Host, true)
				to, err := net.Dial("tcp", "127.0.0.1:"+req.URL.Port())
				if err != nil {
					return
				}
				defer to.Close()
				_, _ = io.WriteString(c, "HTTP/1.1 200 Connection established\r\n\r\n")
				go func() { _, _ = io.Copy(to, c); _ = to.Close() }()
				_, _ = io.Copy(c, to)
			})
		}
	})
	return ln.Addr().String(), connections
}

// TestHTTPProxy: a node whose only way out is an HTTP proxy joins and calls managers through it. The password is in no
// error.
func TestHTTPProxy(t *testing.T) {
	leader, _ := managerPair(t, func(s *Server) { s.handle(post("/who", AccessMember), whoami) })
	proxy, connections := httpProxy(t)
	_, port, _ := net.SplitHostPort(leader.addr)
	manager := net.JoinHostPort("0.0.0.0", port) // 127.0.0.1 never goes through one
	t.Setenv("HTTPS_PROXY", fmt.Sprintf("http://me:p%%40ss@%s", proxy))
	t.Setenv("NO_PROXY", "")
	c := leader.client(leader.identity("node1", secrets.RoleWorker))
	var got string
	if err := c.Call(t.Context(), manager, "/who", nil, &got); err != nil || got != "node1" {
		t.Fatalf("%q, %v", got, err)
	}
	if _, ok := connections.Load(manager); !ok {
		t.Error("the call did not go through the proxy")
	}
	closed, manager := unspecified(t)
	_ = closed.Close()
	for _, url := range []string{
		"http://me:wrong@" + proxy, "http://me:wrong@127.0.0.1:1", "http://me:wrong@[::",
		"http://me:a@" + proxy + "/wrong@127.0.0.1:1",
	} {
		t.Setenv("HTTPS_PROXY", url)
		c := leader.client(leader.identity("node1", secrets.RoleWorker))
		err := c.Call(t.Context(), manager, "/who", nil, &got)
		if err == nil || strings.Contains(err.Error(), "wrong") {
			t.Errorf("%v", err)
		}
	}
}
