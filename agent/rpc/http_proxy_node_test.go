package rpc

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
)

// unspecified listens, and returns an address of the listener that is not exempt from proxies, as loopback ones are.
func unspecified(t *testing.T) (net.Listener, string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln, strings.Replace(ln.Addr().String(), "127.0.0.1", "0.0.0.0", 1)
}

func TestDialNode(t *testing.T) {
	node, addr := unspecified(t)
	silent, _ := unspecified(t)
	proxy, _ := httpProxy(t)
	for name, c := range map[string]struct{ proxy, wantPeer string }{
		"the proxy connects": {"me:p%40ss@" + proxy, proxy},
		"the proxy refuses":  {"me:wrong@" + proxy, node.Addr().String()},
		"the proxy stalls":   {silent.Addr().String(), node.Addr().String()},
	} {
		conn, err := HTTPProxy{URL: "http://" + c.proxy}.DialNode(t.Context(), "tcp", addr)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := conn.RemoteAddr().String(); got != c.wantPeer {
			t.Errorf("%s: connected to %s, want %s", name, got, c.wantPeer)
		}
		_ = conn.Close()
	}
	_ = node.Close()
	_, err := HTTPProxy{URL: "http://me:wrong@" + proxy}.DialNode(t.Context(), "tcp", addr)
	if !errors.Is(err, ErrProxy) || !strings.Contains(err.Error(), "407 Proxy Authentication Required; without") {
		t.Errorf("without any way: %v", err)
	}
}

// A node that reaches its manager only through a slow proxy still does so if something else accepts direct connections.
func TestOtherMachineAtManagersAddress(t *testing.T) {
	leader, _ := managerPair(t, func(s *Server) { s.handle(post("/who", AccessMember), whoami) })
	other, addr := unspecified(t)
	ln, _ := unspecified(t)
	t.Setenv("HTTPS_PROXY", "http://"+ln.Addr().String())
	t.Setenv("NO_PROXY", "")
	var serving sync.WaitGroup
	defer serving.Wait()
	defer other.Close()
	defer ln.Close()
	serving.Go(func() {
		for c, err := other.Accept(); err == nil; c, err = other.Accept() {
			_ = c.Close()
		}
	})
	serving.Go(func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			serving.Go(func() { connectSlowly(c, leader.addr) })
		}
	})
	c := leader.client(leader.identity("node1", secrets.RoleWorker))
	defer c.Close()
	polltest.Eventually(t, time.Minute, "a call through the proxy", func() error {
		return c.Call(t.Context(), addr, "/who", nil, new(string))
	})
}

// connectSlowly is a proxy that takes longer than headStart, and knows only one address.
func connectSlowly(c net.Conn, addr string) {
	defer c.Close()
	if _, err := http.ReadRequest(bufio.NewReader(c)); err != nil {
		return
	}
	<-time.After(headStart + headStart/4)
	to, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer to.Close()
	_, _ = io.WriteString(c, "HTTP/1.1 200 Connection established\r\n\r\n")
	go func() { _, _ = io.Copy(to, c); _ = to.Close() }()
	_, _ = io.Copy(c, to)
}
