package rpc

import (
	"errors"
	"net"
	"strings"
	"testing"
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
