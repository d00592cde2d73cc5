package local

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

const (
	dockerManager = `{"Swarm":{"LocalNodeState":"active","NodeID":"a","Cluster":{"DataPathPort":4789},
		"RemoteManagers":[{"NodeID":"b","Addr":"192.0.2.2:2400"},{"NodeID":"a","Addr":"192.0.2.1:2377"}]}}`
	composeContainers = `[
		{"Labels":{"com.docker.compose.project":"wiki","com.docker.compose.container-number":"1"}},
		{"Labels":{"com.docker.compose.project":"crm","com.docker.compose.container-number":"1"}},
		{"Labels":{"com.docker.compose.project":"wiki","com.docker.compose.container-number":"2"}},
		{"Labels":{"com.docker.compose.project":"only-built-the-image"}}]`
)

// mockEngine returns the address of a Docker with these answers.
func mockEngine(t *testing.T, info, containers string) string {
	return mockPlatform(t, "Docker Engine - Community", info, containers)
}

// mockPlatform is mockEngine for any server of Docker's API.
func mockPlatform(t *testing.T, name, info, containers string) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/v1.51/version", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"Platform":{"Name":%q}}`, name)
	})
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Api-Version", "1.51") })
	for path, answer := range map[string]string{"/v1.51/info": info, "/v1.51/containers/json": containers} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) })
	}
	engine := httptest.NewServer(mux)
	t.Cleanup(engine.Close)
	return "tcp://" + engine.Listener.Addr().String()
}

func TestFindNeighbours(t *testing.T) {
	for name, c := range map[string]struct {
		info, containers string
		want             Neighbours
	}{
		"neither": {`{"Swarm":{"LocalNodeState":"inactive"}}`, `[]`, Neighbours{}},
		"broken":  {`?`, `?`, Neighbours{}},
		"Compose": {`{}`, composeContainers, Neighbours{projects: []string{"crm", "wiki"}}},
		"manager": {dockerManager, `?`, Neighbours{ports: []string{"UDP 4789", "TCP 2377"}}},
		"worker": {
			`{"Swarm":{"LocalNodeState":"active","NodeID":"w","RemoteManagers":[{"NodeID":"a","Addr":"a:2377"}]}}`,
			`[]`, Neighbours{ports: []string{"UDP 4789"}},
		},
		"locked": {`{"Swarm":{"LocalNodeState":"locked"}}`, `[]`, Neighbours{ports: []string{"UDP 4789", "TCP 2377"}}},
		"another data port": {
			`{"Swarm":{"LocalNodeState":"active","Cluster":{"DataPathPort":7789}}}`, `[]`,
			Neighbours{ports: []string{"UDP 7789"}},
		},
	} {
		got := FindNeighbours(t.Context(), mockEngine(t, c.info, c.containers))
		if diff := cmp.Diff(c.want, got, cmp.AllowUnexported(Neighbours{})); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestGreetNeighbours(t *testing.T) {
	busy := mockEngine(t, dockerManager, composeContainers)
	said := func(info NodeInfo) string {
		var out strings.Builder
		greetNeighbours(t.Context(), &command.Program{Out: &out, Err: &out}, info)
		return out.String()
	}
	for _, want := range []string{"docker swarm leave", "here: crm, wiki.", "docs/reference/migration.md"} {
		if got := said(NodeInfo{Engine: busy}); !strings.Contains(got, want) {
			t.Errorf("the first start lacks %q:\n%s", want, got)
		}
	}
	idle := mockEngine(t, `{}`, `[]`)
	if got := said(NodeInfo{Engine: busy, Resumed: true}) + said(NodeInfo{Engine: idle}); got != "" {
		t.Errorf("a later start, or one without neighbours, says:\n%s", got)
	}
}

func TestBlameDockerSwarm(t *testing.T) {
	manager, alone := mockEngine(t, dockerManager, `[]`), mockEngine(t, `{}`, `[]`)
	node := mockPlatform(t, "meshswarm", dockerManager, `[]`)
	for name, c := range map[string]struct {
		engine string
		addr   net.Addr
		cause  error
		blamed bool
	}{
		"control port":  {manager, &net.TCPAddr{Port: 2377}, syscall.EADDRINUSE, true},
		"mesh port":     {manager, &net.UDPAddr{Port: 4789}, syscall.EADDRINUSE, true},
		"another port":  {manager, &net.TCPAddr{Port: 4789}, syscall.EADDRINUSE, false},
		"another error": {manager, &net.TCPAddr{Port: 2377}, syscall.EADDRNOTAVAIL, false},
		"another node":  {node, &net.TCPAddr{Port: 2377}, syscall.EADDRINUSE, false},
		"no swarm":      {alone, &net.TCPAddr{Port: 2377}, syscall.EADDRINUSE, false},
	} {
		o := NewUpOptions()
		o.DockerHost = c.engine
		err := fmt.Errorf("open: %w", &net.OpError{Addr: c.addr, Err: os.NewSyscallError("bind", c.cause)})
		if got := blameDockerSwarm(t.Context(), o, err); strings.Contains(got.Error(), SideBySide) != c.blamed {
			t.Errorf("%s: %v", name, got)
		}
	}
}
