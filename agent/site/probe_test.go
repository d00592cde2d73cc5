package site

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// probeOf probes a site whose task is a server, or refuses connections if that is nil.
func probeOf(ctx context.Context, t *testing.T, text string, server *httptest.Server) string {
	t.Helper()
	of, err := sitespec.ParseSite(text)
	if err != nil {
		t.Fatal(err)
	}
	addr := netip.MustParseAddr("10.0.0.2")
	return Probe(ctx, func(ctx context.Context, at netip.AddrPort) (net.Conn, error) {
		if server == nil || at != netip.AddrPortFrom(addr, of.Port) {
			return nil, errors.New("refused")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}, addr, of)
}

// probedTask starts a server for a site with these options: "", "h2c", "tls", or "grpc" for TLS with only HTTP/2.
func probedTask(t *testing.T, speaks string, handler http.HandlerFunc) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if speaks == "grpc" && r.ProtoMajor != 2 {
			panic(http.ErrAbortHandler)
		}
		handler(w, r)
	}))
	t.Cleanup(s.Close)
	s.Config.ErrorLog = silent
	switch speaks {
	case "tls", "grpc":
		s.EnableHTTP2, s.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
		s.StartTLS()
		return s
	case "h2c":
		s.Config.Protocols = new(http.Protocols)
		s.Config.Protocols.SetUnencryptedHTTP2(true)
	}
	s.Start()
	return s
}

func TestProbeRequest(t *testing.T) {
	for _, c := range []struct{ site, speaks, want string }{
		{"a.test:80", "", "HTTP/1.1 a.test/ https a.test [] []"},
		{"a.test/api:80,http", "", "HTTP/1.1 a.test/api http a.test [] []"},
		{"a.test/api:80,strip", "", "HTTP/1.1 a.test/ https a.test [/api] []"},
		{"*.a.test:80", "", "HTTP/1.1 meshswarm-probe.a.test/ https meshswarm-probe.a.test [] []"},
		{"a.test:80,auth=users,request-header=Host:inner", "", "HTTP/1.1 inner/ https a.test [] []"},
		{"a.test:80,h2c", "h2c", "HTTP/2.0 a.test/ https a.test [] []"},
		{"a.test:80,tls", "tls", "HTTP/1.1 a.test/ https a.test [] []"},
		{"a.test:80,tls", "grpc", "HTTP/2.0 a.test/ https a.test [] []"},
	} {
		t.Run(c.site+" "+c.speaks, func(t *testing.T) {
			seen := make(chan string, 1)
			server := probedTask(t, c.speaks, func(_ http.ResponseWriter, r *http.Request) {
				h := r.Header
				seen <- fmt.Sprintf("%s %s%s %s %s %v %v", r.Proto, r.Host, r.URL, h.Get("X-Forwarded-Proto"),
					h.Get("X-Forwarded-Host"), h["X-Forwarded-Prefix"], h["X-Forwarded-User"])
			})
			if failure := probeOf(t.Context(), t, c.site, server); failure != "" {
				t.Fatal(failure)
			}
			if got := <-seen; got != c.want {
				t.Errorf("the task has got %q, want %q", got, c.want)
			}
		})
	}
}

func TestProbeFailures(t *testing.T) {
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	endless := func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	for _, c := range []struct {
		name, site string
		handler    http.HandlerFunc
		want       string
	}{
		{"a redirect", "a.test:80", status(302), ""},
		{"a client error", "a.test:80", status(499), ""},
		{"an endless body", "a.test:80", endless, ""},
		{"a server error", "a.test:80", status(500), "500 Internal Server Error"},
		{"a status without a name", "a.test:80", status(599), "599"},
		{"no TLS", "a.test:80,tls", status(200), "the TLS handshake failed"},
		{"a crash", "a.test:80", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			"the connection ended without a valid response"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := probeOf(t.Context(), t, c.site, probedTask(t, "", c.handler)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
	t.Run("a refusal", func(t *testing.T) {
		if got := probeOf(t.Context(), t, "a.test:80", nil); got != "no connection" {
			t.Error(got)
		}
	})
	for speaks, site := range map[string]string{"": "a.test:80", "h2c": "a.test:80,h2c"} {
		t.Run("silence at "+site, func(t *testing.T) {
			ctx, timeOut := context.WithCancel(t.Context())
			defer timeOut()
			server := probedTask(t, speaks, func(_ http.ResponseWriter, r *http.Request) {
				timeOut()
				<-r.Context().Done()
			})
			if got := probeOf(ctx, t, site, server); got != state.NoResponse {
				t.Error(got)
			}
		})
	}
}
