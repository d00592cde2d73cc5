package apiserver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
)

// A log is followed through its rotation, and its last lines may begin in the file before.
func TestNodeLog(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log")
	rotate := func(text string) {
		_ = os.Rename(path, path+".1")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	rotate("one\ntwo\n")
	rotate("three\n")
	engine := startEngine(t, http.NewServeMux())
	s, err := New(Config{Socket: "unused", Engine: engine, Node: &fakeNode{}, LogFile: path})
	if err != nil {
		t.Fatal(err)
	}
	node := httptest.NewServer(s.TaskProxy())
	defer node.Close()
	node.Client().Timeout = time.Minute
	get := func(query string) io.ReadCloser {
		resp, err := node.Client().Get(node.URL + "/log" + query)
		if err != nil {
			t.Fatal(err)
		}
		return resp.Body
	}
	const all = "one\ntwo\nthree\n"
	for query, want := range map[string]string{"": all, "?tail=9": all, "?tail=2": "two\nthree\n", "?tail=0": ""} {
		if got, err := io.ReadAll(get(query)); string(got) != want || err != nil {
			t.Errorf("%q: %q, %v", query, got, err)
		}
	}
	body := get("?tail=1&follow=1")
	defer body.Close()
	rotate("four\n")
	if got, err := io.ReadAll(io.LimitReader(body, 11)); string(got) != "three\nfour\n" {
		t.Errorf("followed: %q, %v", got, err)
	}
}

// A worker cannot look up nodes, but it knows its own name.
func TestWorkerLogByName(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, []byte("one\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	worker := &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive, NodeID: "id2", Hostname: "node2"}}
	s, err := New(Config{Socket: "unused", Engine: startEngine(t, http.NewServeMux()), Node: worker, LogFile: path})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"self": true, "node2": true, "id2": true, "node1": false} {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		err := s.onNode(api.RouteNodeLog)(t.Context(), w, r, map[string]string{"id": name})
		if (w.Body.String() == "one\n") != want || (err == nil) != want {
			t.Errorf("%s: %q, %v", name, w.Body, err)
		}
	}
}
