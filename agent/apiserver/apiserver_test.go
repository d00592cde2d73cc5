package apiserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/docker/errdefs"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	testNode   = "node1idaaaaaaaaaaaaaaaaaa"
	testWorker = "node2idaaaaaaaaaaaaaaaaaa"
)

// fakeCluster is a manager that applies proposals at once.
type fakeCluster struct {
	store *state.Store
	// applying gives concurrent changes an index each.
	applying sync.Mutex

	mu      sync.Mutex
	leader  string // node ID
	self    string
	addr    string
	members []state.Member
	leaves  int    // Members drops the last member after this many calls
	before  func() // runs once before the next proposal, as a concurrent change
	lose    error  // the error of proposals, if not nil
	logs    func(ctx context.Context, nodeID, taskID string, o container.LogsOptions) (io.ReadCloser, bool, error)
	asked   []string // volume requests to nodes
}

func newFakeCluster(t *testing.T) *fakeCluster {
	t.Helper()
	c := &fakeCluster{store: state.New(), leader: testNode, self: testNode, addr: "192.0.2.1:2377",
		members: []state.Member{{ID: testNode, Addr: "192.0.2.1:2377", Voter: true}}}
	history := int64(5)
	c.apply(t,
		state.Op{Action: state.Create, Object: &state.Cluster{
			ID: "swarmid", Spec: swarm.Spec{
				Annotations:   swarm.Annotations{Name: "default"},
				Orchestration: swarm.OrchestrationConfig{TaskHistoryRetentionLimit: &history},
				Raft:          swarm.RaftConfig{SnapshotInterval: 10000, ElectionTick: 10, HeartbeatTick: 1},
				CAConfig:      swarm.CAConfig{NodeCertExpiry: 90 * 24 * time.Hour},
			},
			JoinTokens:      swarm.JoinTokens{Worker: "SWMTKN-1-w", Manager: "SWMTKN-1-m"},
			DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, SubnetSize: 24,
			MeshSubnet: netip.MustParsePrefix("100.127.0.0/16"),
		}},
		state.Op{Action: state.Create, Object: testNodeObject(testNode, "node1", swarm.NodeRoleManager)},
		state.Op{Action: state.Create, Object: testNodeObject(testWorker, "node2", swarm.NodeRoleWorker)},
		state.Op{Action: state.Create, Object: &state.Network{ID: "ingressidaaaaaaaaaaaaaaaa", Spec: swarm.NetworkSpec{
			Annotations: swarm.Annotations{Name: "ingress"}, Ingress: true,
			DriverConfiguration: &swarm.Driver{Name: "overlay"},
			IPAMOptions: &swarm.IPAMOptions{
				Configs: []swarm.IPAMConfig{{Subnet: "10.0.0.0/20", Gateway: "10.0.0.1"}},
			},
		}}},
	)
	return c
}

func testNodeObject(id, name string, role swarm.NodeRole) *state.Node {
	return &state.Node{
		ID: id, Role: role,
		Spec: swarm.NodeSpec{Role: role, Availability: swarm.NodeAvailabilityActive},
		Description: swarm.NodeDescription{
			Hostname: name,
			Engine:   swarm.EngineDescription{Labels: map[string]string{"zone": "a"}},
		},
		Status:  swarm.NodeStatus{State: swarm.NodeStateReady, Addr: "192.0.2.9"},
		MinPort: 1024,
	}
}

func (c *fakeCluster) apply(t *testing.T, ops ...state.Op) {
	t.Helper()
	if _, err := c.applyNext(state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		t.Fatalf("apply: %v", err)
	}
}

func (c *fakeCluster) applyNext(b state.Batch) (uint64, error) {
	c.applying.Lock()
	defer c.applying.Unlock()
	index := c.store.Index() + 1
	return index, c.store.Apply(index, b)
}

// change applies a change to an object as the system would.
func (c *fakeCluster) change(t *testing.T, o state.Object) {
	t.Helper()
	c.apply(t, state.Op{Action: state.Update, Object: o, Expected: o.Head().Modified})
}

func (c *fakeCluster) Store() *state.Store { return c.store }

func (c *fakeCluster) Propose(_ context.Context, b state.Batch) (uint64, error) {
	c.mu.Lock()
	before := c.before
	c.before = nil
	c.mu.Unlock()
	if before != nil {
		before()
	}
	if !c.IsLeader() {
		return 0, state.ErrNotLeader
	}
	data, err := b.Encode(state.Oldest)
	if err != nil {
		return 0, err
	}
	if b, err = state.DecodeBatch(data); err != nil {
		return 0, err
	}
	c.mu.Lock()
	lose := c.lose
	c.mu.Unlock()
	if lose != nil {
		return 0, lose
	}
	return c.applyNext(b)
}

func (c *fakeCluster) Leader() (string, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == "" {
		return "", ""
	}
	return c.leader, c.addr
}

func (c *fakeCluster) IsLeader() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader == c.self
}

func (c *fakeCluster) Verify(context.Context) error {
	if !c.IsLeader() {
		return state.ErrNotLeader
	}
	return nil
}

func (c *fakeCluster) setLeader(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = id
}

func (c *fakeCluster) Members() []state.Member {
	if c.leaves > 0 {
		c.leaves--
		if c.leaves == 0 {
			c.members = c.members[:len(c.members)-1]
		}
	}
	return c.members
}

func (c *fakeCluster) RemoveManager(_ context.Context, id string) error {
	c.members = slices.DeleteFunc(c.members, func(m state.Member) bool { return m.ID == id })
	return nil
}

func (c *fakeCluster) Logs(
	ctx context.Context, nodeID, taskID string, o container.LogsOptions,
) (io.ReadCloser, bool, error) {
	c.mu.Lock()
	logs := c.logs
	c.mu.Unlock()
	if logs == nil {
		return nil, false, errors.New("no session")
	}
	return logs(ctx, nodeID, taskID, o)
}

// onLogs sets the implementation of Logs.
func (c *fakeCluster) onLogs(
	f func(ctx context.Context, nodeID, taskID string, o container.LogsOptions) (io.ReadCloser, bool, error),
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logs = f
}

// Volumes returns volume "data" on both nodes, and "cache" on the worker.
func (c *fakeCluster) Volumes(_ context.Context, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = append(c.asked, fmt.Sprintf("%s %s %s all=%v keep=%v", req.Do, nodeID, req.Name, req.All, req.Keep))
	list := []state.EngineVolume{{Name: "data", Driver: "local",
		Labels: map[string]string{"a": "b"}}}
	if nodeID == testWorker {
		list = append(list,
			state.EngineVolume{Name: "cache", Driver: "nfs", UsedBy: []string{"web.1.x"}})
	}
	if req.Do == "create" {
		list = []state.EngineVolume{{Name: req.Name, Driver: req.Driver}}
	}
	return state.VolumeAnswer{Volumes: list, Reclaimed: 5}, nil
}

// fakeNode is a node.
type fakeNode struct {
	cluster     control.Cluster
	status      control.Status
	assignments state.Assignments
	left        atomic.Bool
	made        swarm.InitRequest
}

func managerNode(c control.Cluster) *fakeNode {
	return &fakeNode{
		cluster: c,
		status: control.Status{
			State:    swarm.LocalNodeStateActive,
			NodeID:   testNode,
			NodeAddr: "192.0.2.1",
			Hostname: "node1",
			Manager:  true,
		},
	}
}

func (l *fakeNode) Status() control.Status { return l.status }

func (l *fakeNode) Assignments() state.Assignments { return l.assignments }

func (l *fakeNode) Cluster() (control.Cluster, bool) { return l.cluster, l.cluster != nil }

func (l *fakeNode) Init(_ context.Context, req swarm.InitRequest) (string, error) {
	l.made = req
	return "newnode", nil
}

func (l *fakeNode) Join(context.Context, swarm.JoinRequest) error { return nil }

func (l *fakeNode) Unlock(_ context.Context, key string) error {
	if key != "SWMKEY-1-right" {
		return errdefs.Unauthorized(errors.New("swarm could not be unlocked: invalid key provided"))
	}
	l.status.State = swarm.LocalNodeStateActive
	return nil
}

func (l *fakeNode) Leave(context.Context, bool) error {
	l.left.Store(true)
	return nil
}

func (l *fakeNode) Down(context.Context) error {
	l.left.Store(true)
	return nil
}

// shortDir returns a directory whose path leaves room for a socket's name.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "msapi")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// startEngine serves h as the node's container engine and returns a client for it.
func startEngine(t *testing.T, h http.Handler) *client.Client {
	t.Helper()
	path := filepath.Join(shortDir(t), "engine.sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewUnstartedServer(h)
	srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	t.Cleanup(srv.Close)
	return engineClient(t, path)
}

func engineClient(t *testing.T, path string) *client.Client {
	t.Helper()
	c, err := client.NewClientWithOpts(client.WithHost("unix://" + path))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// deadEngine returns a client of an engine that does not exist.
func deadEngine(t *testing.T) *client.Client {
	t.Helper()
	return engineClient(t, filepath.Join(shortDir(t), "none.sock"))
}

// start runs a server, and returns it with a Docker client of its socket.
func start(t *testing.T, cfg Config) (*Server, *client.Client) {
	t.Helper()
	if cfg.Socket == "" {
		cfg.Socket = filepath.Join(shortDir(t), "sub", "m.sock")
	}
	if cfg.Engine == nil {
		cfg.Engine = deadEngine(t)
	}
	if cfg.NewToken == nil {
		cfg.NewToken = func([]byte) (string, error) { return "SWMTKN-1-new", nil }
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.leader.wait = 5 * time.Second
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	var jobs sync.WaitGroup
	for _, job := range s.LeaderJobs() {
		jobs.Go(func() { job(ctx) })
	}
	t.Cleanup(func() {
		cancel()
		jobs.Wait()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	polltest.Until(t, "the socket", func() bool {
		select {
		case <-s.Listening(): // the TCP port, too
			return true
		default:
			return false
		}
	})
	c, err := client.NewClientWithOpts(client.WithHost("unix://"+cfg.Socket), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return s, c
}

func startManager(t *testing.T) (*fakeCluster, *client.Client) {
	t.Helper()
	fc := newFakeCluster(t)
	_, c := start(t, Config{Node: managerNode(fc)})
	return fc, c
}

// raw sends a request without a client library.
func raw(t *testing.T, socket, method, path, body string) (code int, h http.Header, text string) {
	t.Helper()
	tr := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://d"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(data)
}

func socketOf(c *client.Client) string { return strings.TrimPrefix(c.DaemonHost(), "unix://") }

// wantError checks the class of an error, which is its HTTP status, and a part of its text.
func wantError(t *testing.T, err error, is func(error) bool, text string) {
	t.Helper()
	switch {
	case err == nil:
		t.Errorf("no error, want %q", text)
	case !is(err):
		t.Errorf("error %v has another class", err)
	case !strings.Contains(err.Error(), text):
		t.Errorf("error %q does not say %q", err, text)
	}
}

// memberWith is Config.Member of a node that stays in its swarm.
func memberWith(m Member) func() (Member, bool) { return func() (Member, bool) { return m, true } }
