package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/linktest"
	"github.com/meshswarm/meshswarm/state"
)

// farManager is a manager behind a slow link. It runs the services of the last deploy, each with one task.
type farManager struct {
	link     *linktest.Link
	incoming chan net.Conn
	closed   chan struct{}

	mu       sync.Mutex
	services []swarm.Service
	tasks    []swarm.Task
	removed  int
}

func (m *farManager) dial(context.Context, string) (net.Conn, error) {
	near, far := net.Pipe()
	m.incoming <- far
	return m.link.Connect(near), nil
}

func (m *farManager) Accept() (net.Conn, error) {
	select {
	case c := <-m.incoming:
		return c, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *farManager) Close() error   { close(m.closed); return nil }
func (m *farManager) Addr() net.Addr { return &net.TCPAddr{} }

var apiVersion = regexp.MustCompile(`^/v[\d.]+`)

func (m *farManager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()

	type object = map[string]any
	var answer any
	switch path := apiVersion.ReplaceAllString(r.URL.Path, ""); {
	case r.Method == http.MethodDelete:
		m.removed++
	case r.Method == http.MethodPost && path == api.RouteSubmitDeploy.For("shop").Path:
		answer = m.deploy(r)
	case path == api.RouteDryRun.Path:
		answer = api.DryRunResponse{Seen: "1"}
	case path == api.RouteSelf.Request().Path:
		answer = object{"Name": "ada", "Role": api.RoleAdmin}
	case path == "/info":
		answer = object{"Swarm": object{"NodeID": "n1", "LocalNodeState": "active", "ControlAvailable": true}}
	case path == "/nodes":
		answer = []object{{"ID": "n1", "Status": object{"State": "ready"}}}
	case path == "/services":
		answer = m.services
	case path == "/tasks":
		answer = m.tasks
	case strings.HasPrefix(path, "/distribution/"):
		answer = object{"Descriptor": object{"digest": "sha256:" + strings.Repeat("a", 64)}}
	case path == "/networks/create":
		answer = object{"Id": "net"}
	}

	w.Header().Set(api.LevelHeader, fmt.Sprint(state.Level))
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // null stands for any empty list or object
}

func (m *farManager) deploy(r *http.Request) api.DeployProgress {
	var request api.DeployRequest
	_ = json.NewDecoder(r.Body).Decode(&request) // then the stack is empty, and the test fails

	m.services, m.tasks = nil, nil
	for _, s := range request.Services {
		m.services = append(m.services, swarm.Service{ID: s.Spec.Name, Spec: s.Spec})
		m.tasks = append(m.tasks, swarm.Task{
			ID: s.Spec.Name, ServiceID: s.Spec.Name, NodeID: "n1", Slot: 1, Spec: s.Spec.TaskTemplate,
			DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
		})
	}
	return api.DeployProgress{Phase: state.PhaseEnded, Applied: true, Outcome: state.DeploySucceeded}
}

// TestRoundTrips counts with an access file, so TCP and TLS take two. `make bench-commands` uses real nodes.
func TestRoundTrips(t *testing.T) {
	for _, count := range []int{6, 60} {
		text := "services:\n"
		for i := range count {
			text += fmt.Sprintf("  app%d: {image: 'registry.test/app%d:1', network_mode: none}\n", i, i%6)
		}
		compose := filepath.Join(t.TempDir(), "compose.yaml")
		if err := os.WriteFile(compose, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		bubbletest.Test(t, func(t *testing.T) {
			m, run := startFarManager(t)
			deploy := "deploy -c " + compose + " shop"
			run(deploy)

			for _, c := range []struct {
				line  string
				limit int
			}{{deploy, 10}, {"status", 5}, {"ps", 5}, {"stack rm shop", 5}} {
				if got := m.link.Measure(func() { run(c.line) }).RoundTrips; got > c.limit {
					t.Errorf("%s takes %d round trips with %d services, want at most %d", c.line, got, count, c.limit)
				}
			}
			if m.removed < count {
				t.Errorf("%d of %d services are removed", m.removed, count)
			}
		})
	}
}

// startFarManager also returns a function that runs a command line, which has to succeed.
func startFarManager(t *testing.T) (_ *farManager, run func(line string)) {
	m := &farManager{
		link:     linktest.New(t, linktest.Config{RTT: 50 * time.Millisecond}),
		incoming: make(chan net.Conn), closed: make(chan struct{}),
	}
	file := newAccessFile(t, func(secure *tls.Config) []string {
		server := &http.Server{Handler: m}
		go func() { _ = server.Serve(tls.NewListener(m, secure)) }()
		t.Cleanup(func() { _ = server.Close() })
		return []string{"127.0.0.1:2378"}
	})

	return m, func(line string) {
		var out bytes.Buffer
		p := &command.Program{Out: &out, Err: &out, Commands: commands(nil), DialTCP: m.dial}
		args := append([]string{"meshswarm", "--host", file}, strings.Fields(line)...)
		if err := p.Run(t.Context(), args); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, &out)
		}
	}
}
