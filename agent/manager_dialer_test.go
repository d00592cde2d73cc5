package agent

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/rpc"
)

// A proxy's refusal is logged and kept for doctor, without the password.
func TestProxyRefusalIsReported(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusProxyAuthRequired)
	}))
	defer proxy.Close()
	var log strings.Builder
	d := managerDialer{
		proxy: rpc.HTTPProxy{URL: strings.Replace(proxy.URL, "//", "//node:canary@", 1)},
		log:   rpc.NewLogLimiter(slog.New(slog.NewTextHandler(&log, nil))),
	}
	closed := httptest.NewServer(nil)
	closed.Close()
	manager := strings.Replace(closed.URL, "http://127.0.0.1", "0.0.0.0", 1) // loopback addresses need no proxy
	if _, err := d.dial(t.Context(), "tcp", manager); err == nil {
		t.Fatal("there is a connection")
	}
	for _, text := range []string{log.String(), d.proxyError()} {
		if !strings.Contains(text, "407 Proxy") || strings.Contains(text, "canary") {
			t.Errorf("reported: %q", text)
		}
	}
}

// A manager reaches itself at its listen address, whatever address it advertises.
func TestReachesItself(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	at := netip.MustParseAddrPort(ln.Addr().String())
	for _, listen := range []netip.AddrPort{at, netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port())} {
		s := config.Settings{Listen: listen, Advertise: netip.MustParseAddrPort("192.0.2.1:1")}
		d := managerDialer{settings: s, manages: func() bool { return true }}
		conn, err := d.dial(t.Context(), "tcp", "192.0.2.1:1")
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
}
