package site

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func balancerAtLocalhost(w *state.AssignedWeb) {
	w.Settings.ProxyProtocolFrom = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
}

// TestRequiredProxyProtocol: the clients of a TCP load balancer cannot choose their addresses.
func TestRequiredProxyProtocol(t *testing.T) {
	const request = "GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: 198.51.100.7\r\n\r\n"
	answer := func(c net.Conn) string {
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			return "closed"
		}
		text, _ := io.ReadAll(resp.Body)
		return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(text)))
	}
	for _, c := range []struct {
		name, header string
		trusted      bool // the load balancer and a CDN are trusted proxies, too
		want         string
	}{
		{"version 1", proxyV1, false, "200 192.0.2.1|192.0.2.1|"},
		{"version 2", proxyV2TCP, false, "200 192.0.2.2|192.0.2.2|"},
		{"no header", "", false, "closed"},
		{"no header, in both lists", "", true, "closed"},
		{"its own connection", proxyLocal, true, "200 127.0.0.1|127.0.0.1|"},
		{"an unknown client", "PROXY UNKNOWN\r\n", true, "200 127.0.0.1|127.0.0.1|"},
		{"its own address", "PROXY TCP4 127.0.0.1 192.0.2.9 1 2\r\n", true, "200 127.0.0.1|127.0.0.1|"},
		{"a CDN", "PROXY TCP4 10.0.0.1 192.0.2.9 1 2\r\n", true, "200 198.51.100.7, 10.0.0.1|198.51.100.7|"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, settings := newNode(t), []func(*state.AssignedWeb){balancerAtLocalhost}
			if c.trusted {
				settings = append(settings, trustsLocalhost)
			}
			n.sites("s", "a.test:80,http", settings...)
			n.task("s", "t", headers("X-Forwarded-For", "X-Real-Ip"))
			below, err := n.connect(1, n.https)
			if err != nil {
				t.Fatal(err)
			}
			defer below.Close()
			below.SetDeadline(time.Now().Add(patience))
			io.WriteString(below, c.header)
			secure := tls.Client(below, &tls.Config{InsecureSkipVerify: true})
			io.WriteString(secure, request)
			for _, conn := range []net.Conn{n.raw(1, c.header+request), secure} {
				if got := answer(conn); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			}
			if got := answer(n.raw(2, request)); got != "200 127.0.0.2|127.0.0.2|" {
				t.Errorf("a direct client gets %q", got)
			}
		})
	}
}

// TestRefusedBalancerIsReported: the report lasts as long as the problem.
func TestRefusedBalancerIsReported(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		check := func(when, want string, lines int) {
			t.Helper()
			if got := n.RefusedBalancer(); got != want || n.logLines("does not send the PROXY protocol") != lines {
				t.Errorf("%s: the report is %q, and the log has %d lines", when, got, n.logLines("\n"))
			}
		}
		check("without sites", "", 0)
		n.sites("s", "a.test:80,http", balancerAtLocalhost)
		untilClosed(t, n.raw(1, ""))
		check("after a TCP check", "", 0)
		untilClosed(t, n.raw(1, get))
		n.Assign(n.a)
		if _, err := n.connectTLS(context.Background()); err == nil {
			t.Error("a handshake without the header succeeds")
		}
		check("after two refusals", "127.0.0.1", 1)
		<-time.After(headerlessMemory + time.Second)
		check("later", "", 1)
		untilClosed(t, n.raw(1, get))
		n.sites("s", "a.test:80,http")
		check("without the setting", "", 2)
	})
}
