package meshport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// serveNode returns the address of a server that answers well and badly.
func serveNode(t *testing.T) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s", r.Method, r.URL.RawQuery, body)
	})
	mux.Handle("/moved", http.RedirectHandler("/echo", http.StatusFound))
	mux.HandleFunc("/large", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Large", strings.Repeat("x", 2*maxAnswerHeader))
	})
	mux.HandleFunc("/silent", func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})

	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func dialTCP(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", to.String())
}

func TestAsk(t *testing.T) {
	node := serveNode(t)
	for _, c := range []struct {
		target     string
		answerTime time.Duration
		want       string
		fails      bool
		status     StatusError
	}{
		{target: "/echo?a=1", want: "PUT a=1 text"},
		{target: "/missing", fails: true, status: "404 Not Found"},
		{target: "/moved", fails: true, status: "302 Found"},
		{target: "/large", fails: true},
		{target: "/silent", answerTime: time.Millisecond, fails: true},
	} {
		client := Client{Dial: ByAddr(dialTCP), AnswerTime: c.answerTime}
		body, err := client.Ask(t.Context(), node, http.MethodPut, c.target, strings.NewReader("text"))
		var got []byte
		if err == nil {
			got, err = io.ReadAll(body)
			body.Close()
		}

		status, _ := errors.AsType[StatusError](err)
		if string(got) != c.want || (err != nil) != c.fails || status != c.status {
			t.Errorf("Ask(%q) = %q, %v; want %+v", c.target, got, err, c)
		}
	}
}

func TestHTTP(t *testing.T) {
	node := serveNode(t)
	for idle, want := range map[time.Duration]int32{0: 2, time.Hour: 1} {
		var dials atomic.Int32
		client := Client{Dial: ByAddr(func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			dials.Add(1)
			return dialTCP(ctx, to)
		})}.HTTP(idle)
		defer client.CloseIdleConnections()

		for range 2 {
			response, err := client.Get("http://" + node + "/moved")
			if err != nil {
				t.Fatalf("GET /moved: %v", err)
			}
			_, _ = io.Copy(io.Discard, response.Body)
			response.Body.Close()
			if response.StatusCode != http.StatusFound {
				t.Errorf("GET /moved = %s, want the redirect itself", response.Status)
			}
		}
		if got := dials.Load(); got != want {
			t.Errorf("two requests with HTTP(%v) made %d connections, want %d", idle, got, want)
		}
	}
}
