package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/client"
)

func clientOf(t *testing.T, host string) Client {
	t.Helper()
	node, err := client.NewClientWithOpts(client.WithHost(host))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return New(node)
}

// serve returns the client of a node that answers pings, and all other requests with h.
func serve(t *testing.T, h http.HandlerFunc) Client {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/_ping" {
			h(w, r)
		}
	}))
	t.Cleanup(node.Close)
	return clientOf(t, "tcp://"+node.Listener.Addr().String())
}

func TestResponses(t *testing.T) {
	for _, tt := range []struct {
		name       string
		code       int
		body, want string
		status     int
	}{
		{"success", 200, `{"Hostname":"node1"}`, "", 0},
		{"refusal", 503, `{"message":"no leader"}`, "Error response from daemon: no leader", 503},
		{"no message", 404, "404 page not found", "the node answers 404 Not Found to GET /meshswarm/machine", 404},
		{"no JSON", 200, "<html>", "read the node's answer: ", 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m, err := serve(t, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(tt.code)
				io.WriteString(w, tt.body)
			}).Machine(t.Context())
			if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) ||
				StatusOf(err) != tt.status || (m.Hostname == "node1") != (err == nil) {
				t.Errorf("%+v, %v", m, err)
			}
		})
	}
}

// TestNoNode: the error is Docker's, which commands turn into advice.
func TestNoNode(t *testing.T) {
	_, err := clientOf(t, "unix://"+filepath.Join(t.TempDir(), "none")).Stats(t.Context())
	if !client.IsErrConnectionFailed(err) {
		t.Error(err)
	}
}

// TestDialTask: bytes that arrive together with the response are not lost.
func TestDialTask(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/meshswarm/tasks/t1/port/80" || r.Header.Get("Upgrade") != "tcp" {
			http.NotFound(w, r)
			return
		}
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nhello")
	})
	conn, reader, err := c.DialTask(t.Context(), "t1", 80)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := io.ReadAll(reader); err != nil || string(got) != "hello" {
		t.Errorf("%q, %v", got, err)
	}
	if _, _, err := c.DialTask(t.Context(), "t2", 80); StatusOf(err) != http.StatusNotFound {
		t.Errorf("another task: %v", err)
	}
	want := c.Node.DaemonHost() + "/meshswarm/tasks/t1/engine"
	if got := c.TaskEngine("t1"); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
