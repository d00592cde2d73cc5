package apiserver

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// fakeDialer leads to the node's TaskProxy, and to one container whose ports echo.
type fakeDialer struct {
	node func(ctx context.Context) (net.Conn, error)
	task string
	uses *atomic.Int32 // counts the calls of UseTask, unless it is nil
}

func (r fakeDialer) UseTask(string) func() {
	if r.uses != nil {
		r.uses.Add(1)
	}
	return func() {}
}

func (r fakeDialer) DialNode(ctx context.Context, id string) (net.Conn, error) {
	if id != testWorker || r.node == nil {
		return nil, fmt.Errorf("asked for node %s", id)
	}
	return r.node(ctx)
}

func (r fakeDialer) ProbePeers(context.Context, api.ProbeOptions) []api.PeerProbe { return nil }

func (r fakeDialer) TaskContainer(_ context.Context, task string) (string, error) {
	if task != r.task {
		return "", fs.ErrNotExist
	}
	return "c0ffee", nil
}

func (r fakeDialer) DialTask(ctx context.Context, task string, port uint16) (net.Conn, error) {
	if task != r.task || port != 80 {
		return nil, fmt.Errorf("port %d: connection refused", port)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() { // responds after the client's half-close, like hijackEcho
		c, err := ln.Accept()
		ln.Close()
		if err != nil {
			return
		}
		defer c.Close()
		said, _ := io.ReadAll(c)
		fmt.Fprintf(c, "you said %s", said)
	}()
	var d net.Dialer
	return d.DialContext(ctx, "tcp", ln.Addr().String())
}

// proxyLab returns the socket of a manager, and a task on a worker whose engine has one container and one exec.
func proxyLab(t *testing.T) (socket string, taskID string) {
	t.Helper()
	return proxyLabIn(t, newFakeCluster(t))
}

func proxyLabIn(t *testing.T, fc *fakeCluster) (socket string, taskID string) {
	t.Helper()
	mux := http.NewServeMux()
	answer := func(v any) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(v) }
	}
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.HandleFunc("GET /v1.41/containers/c0ffee/top", answer(container.TopResponse{Titles: []string{"CMD"}}))
	mux.HandleFunc("GET /v1.41/exec/mine/json", answer(container.ExecInspect{ContainerID: "c0ffee"}))
	mux.HandleFunc("GET /v1.41/exec/other/json", answer(container.ExecInspect{ContainerID: "beef"}))
	mux.HandleFunc("POST /v1.41/exec/mine/start", func(w http.ResponseWriter, r *http.Request) { hijackEcho(t, w, r) })

	task := &state.Task{
		ID:           state.NewID(),
		ServiceName:  "web",
		Slot:         1,
		NodeID:       testWorker,
		DesiredState: swarm.TaskStateRunning,
		Status:       swarm.TaskStatus{State: swarm.TaskStateRunning},
	}
	task.ServiceID = task.ID
	fc.apply(t, state.Op{Action: state.Create, Object: task})

	worker, err := New(Config{
		Socket: "unused", Engine: startEngine(t, mux),
		Node:   &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive, NodeID: testWorker}},
		Member: memberWith(Member{Dialer: fakeDialer{task: task.ID}}),
	})
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(worker.TaskProxy())
	t.Cleanup(proxy.Close)
	socket = filepath.Join(shortDir(t), "m.sock")
	start(t, Config{
		Socket: socket,
		Node:   managerNode(fc),
		Member: memberWith(Member{Dialer: fakeDialer{node: func(ctx context.Context) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", proxy.Listener.Addr().String())
		}}}),
	})
	return socket, task.ID
}

func TestTaskProxy(t *testing.T) {
	socket, task := proxyLab(t)
	for _, c := range []struct {
		method, path string
		code         int
		text         string
	}{
		{"GET", "TASK/engine/v1.41/containers/task/top", 200, `"CMD"`},
		{"GET", "TASK/engine/v1.51/containers/task/top", 200, `"CMD"`}, // lowered to the engine's version
		{"GET", "TASK/engine/_ping", 200, ""},
		{"GET", "TASK/engine/v1.41/exec/mine/json", 200, `c0ffee`},
		{"GET", "TASK/engine/v1.41/exec/other/json", 404, "No such exec instance"},
		{"GET", "TASK/engine/v1.41/containers/beef/top", 404, "page not found"},
		{"GET", "TASK/engine/v1.41/containers/json", 404, "page not found"},
		{"POST", "TASK/engine/v1.41/containers/create", 404, "page not found"},
		{"POST", "TASK/engine/v1.41/containers/task/kill", 404, "page not found"},
		{"GET", "TASK/engine/v1.41/containers/task/../../info", 404, "page not found"},
		{"GET", "TASK/elsewhere/x", 404, "page not found"},
		{"POST", "TASK/port/80", 400, "Upgrade: tcp"},
		{"POST", "TASK/port/0", 400, "not a number from 1 to 65535"},
		{"POST", "TASK/port/80/81", 400, "not a number"},
		{"GET", "nosuchtask/engine/_ping", 404, "nosuchtask"},
	} {
		t.Run(c.method+" "+c.path, func(t *testing.T) {
			code, _, text := raw(t, socket, c.method, "/meshswarm/tasks/"+strings.Replace(c.path, "TASK", task, 1), "")
			if code != c.code || !strings.Contains(text, c.text) {
				t.Errorf("%d %s, not %d with %q", code, text, c.code, c.text)
			}
		})
	}
}

func TestOnlyWorkInATaskKeepsItsStackAwake(t *testing.T) {
	var uses atomic.Int32
	s, err := New(Config{
		Socket: "unused", Engine: startEngine(t, http.NewServeMux()), Node: &fakeNode{},
		Member: memberWith(Member{Dialer: fakeDialer{uses: &uses}}),
	})
	if err != nil {
		t.Fatal(err)
	}

	for request, want := range map[string]int32{
		"GET engine/containers/task/stats": 0, "GET engine/containers/task/top": 0,
		"POST engine/exec/e/start": 1, "GET engine/containers/task/archive": 1, "POST port/80": 1,
	} {
		method, path, _ := strings.Cut(request, " ")
		s.TaskProxy().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, "/tasks/t/"+path, nil))
		if got := uses.Swap(0); got != want {
			t.Errorf("%s counts %d times, want %d", request, got, want)
		}
	}
}

// TestTaskProxyStreams: a raw connection is passed through both nodes, with its half-close.
func TestTaskProxyStreams(t *testing.T) {
	socket, task := proxyLab(t)
	for path, want := range map[string]string{
		"port/80":                      "you said hello",
		"engine/v1.41/exec/mine/start": "got HELLO",
	} {
		t.Run(path, func(t *testing.T) {
			conn, err := net.Dial("unix", socket)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprintf(
				conn,
				"POST /meshswarm/tasks/%s/%s HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: "+
					"tcp\r\nContent-Length: 0\r\n\r\n",
				task,
				path,
			)
			in := bufio.NewReader(conn)
			resp, err := http.ReadResponse(in, nil)
			if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
				t.Fatalf("%+v, %v", resp, err)
			}
			fmt.Fprint(conn, "hello")
			if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(in)
			if err != nil || !strings.Contains(string(got), want) {
				t.Errorf("%q, %v, not %q", got, err, want)
			}
		})
	}
}

// TestContainerStatsSource: the node measures containers in the network namespace of a sandbox, the engine all others.
func TestContainerStatsSource(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Api-Version", "1.41") })
	for id, rest := range map[string]string{
		"task": `"HostConfig":{"NetworkMode":"container:box"},"Config":{"Labels":{"meshswarm.task":"t"}}`,
		"host": `"HostConfig":{"NetworkMode":"host"},"Config":{"Labels":{"meshswarm.task":"t"}}`,
		"else": `"HostConfig":{"NetworkMode":"bridge"},"Config":{}`,
	} {
		mux.HandleFunc("GET /v1.41/containers/"+id+"/json", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"ID":%q,"Name":"/web","State":{"Pid":7},%s}`, id, rest)
		})
	}
	mux.HandleFunc("GET /v1.41/containers/{id}/stats",
		func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, `{"pids_stats":{"current":1}}`) })
	_, c := start(t, Config{
		Engine: startEngine(t, mux),
		Node:   managerNode(newFakeCluster(t)),
		Usage: func(pid int) (*container.StatsResponse, error) {
			return &container.StatsResponse{PidsStats: container.PidsStats{Current: uint64(pid)}}, nil
		},
	})
	for id, want := range map[string]uint64{"task": 7, "host": 1, "else": 1} {
		answer, err := c.ContainerStatsOneShot(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		var got container.StatsResponse
		if err := json.NewDecoder(answer.Body).Decode(&got); err != nil || got.PidsStats.Current != want {
			t.Errorf("%s: %d processes, %v, not %d", id, got.PidsStats.Current, err, want)
		}
		answer.Body.Close()
	}
}
