package apiserver

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// endingNode is a node whose tasks can end while it is in use.
type endingNode struct {
	*fakeNode
	ended atomic.Bool
}

func (n *endingNode) Assignments() state.Assignments {
	if n.ended.Load() {
		return state.Assignments{}
	}
	return n.assignments
}

// TestProxiedAddress: a node connects only to an address of the named task, and only while that is its own.
func TestProxiedAddress(t *testing.T) {
	t.Parallel()
	at := func(a string) state.Endpoint {
		return state.Endpoint{Addrs: map[string][]netip.Addr{"net": {netip.MustParseAddr(a)}}}
	}
	node := &endingNode{fakeNode: &fakeNode{assignments: state.Assignments{
		Tasks:     map[string]state.AssignedTask{"own": {}},
		Endpoints: map[string]state.Endpoint{"own": at("10.0.1.2"), "far": at("10.0.1.3")},
	}}}
	s, err := New(Config{Socket: "unused", Engine: deadEngine(t), Node: node, Member: memberWith(Member{
		Dialer: fakeDialer{},
		DialAddr: func(context.Context, netip.AddrPort) (net.Conn, error) {
			silent, _ := net.Pipe()
			return silent, nil
		},
	})})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(s.TaskProxy())
	defer server.Close()
	ask := func(path string, want int) io.ReadCloser {
		r, _ := http.NewRequest(http.MethodPost, server.URL+"/tasks/"+path, nil)
		r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
		answer, err := server.Client().Do(r)
		if err != nil || answer.StatusCode != want {
			t.Fatalf("%s: %+v, %v; want %d", path, answer, err, want)
		}
		return answer.Body
	}
	for path, want := range map[string]int{
		"own/address/10.0.1.3:80": 404, "far/address/10.0.1.3:80": 404, "own/address/127.0.0.1:80": 404,
		"own/address/10.0.1.2:0": 400, "own/address/web:80": 400, "own/address/10.0.1.2:80/x": 400,
	} {
		ask(path, want).Close()
	}
	conn := ask("own/address/10.0.1.2:80", http.StatusSwitchingProtocols)
	defer conn.Close()
	defer time.AfterFunc(time.Minute, func() { conn.Close() }).Stop()
	node.ended.Store(true)
	if _, err := io.ReadAll(conn); err != nil {
		t.Errorf("the connection has outlived its task: %v", err)
	}
}

func TestResolveInUnknownNetwork(t *testing.T) {
	fc := newFakeCluster(t)
	_, c := start(t, Config{Node: managerNode(fc), Member: memberWith(Member{
		Resolve: func(state.View, string, string) ([]api.Target, bool) { return nil, true },
	})})
	_, err := api.New(c).Resolve(t.Context(), "none", "")
	wantText(t, err, "no network none")
}
