package apiserver

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// toServer is a round tripper that always connects to a test server, whatever the address.
type toServer struct {
	url   string
	calls atomic.Int32
}

func (s *toServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s.calls.Add(1)
	if r.URL.Scheme != "https" || r.URL.Host != "192.0.2.1:2377" {
		return nil, &url.Error{Op: "forward", URL: r.URL.String(), Err: io.ErrUnexpectedEOF}
	}
	u, _ := url.Parse(s.url)
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host = u.Scheme, u.Host
	// Not the default transport: each test that closes a server also closes idle connections there.
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
}

// pair returns a leader, and a follower whose store gets the leader's commits.
func pair(t *testing.T) (leader, follower *fakeCluster, c *client.Client, rt *toServer) {
	t.Helper()
	leader = newFakeCluster(t)
	ls, _ := start(t, Config{Node: managerNode(leader)})
	hs := httptest.NewServer(ls.Handler())
	t.Cleanup(hs.Close)
	follower = newFakeCluster(t)
	follower.self = testWorker
	replicate(t, leader, follower)
	rt = &toServer{url: hs.URL}
	l := managerNode(follower)
	l.status.NodeID = testWorker
	_, c = start(t, Config{Node: l, Member: memberWith(Member{Forward: rt})})
	return leader, follower, c, rt
}

// replicate applies the leader's later commits to the follower.
func replicate(t *testing.T, leader, follower *fakeCluster) {
	t.Helper()
	_, w := leader.store.ViewAndWatch()
	done := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		defer w.Close()
		for {
			commits, err := w.Next(ctx)
			if err != nil {
				return
			}
			for _, commit := range commits {
				var b state.Batch
				for _, ch := range commit.Changes {
					op := state.Op{Action: state.Create, Object: ch.New}
					if ch.Old != nil {
						op = state.Op{
							Action:     state.Update,
							Object:     ch.New,
							Expected:   ch.Old.Head().Modified,
							SpecChange: true,
						}
					}
					b.Ops = append(b.Ops, op)
				}
				if err := follower.store.Apply(commit.Index, b); err != nil {
					t.Errorf("replicate: %v", err)
				}
			}
		}
	}()
}

func TestForward(t *testing.T) {
	leader, follower, c, rt := pair(t)
	id := create(t, c, spec("web"))
	if leader.store.View().Service(id) == nil {
		t.Fatal("not at the leader")
	}
	if follower.store.View().Service(id) == nil {
		t.Error("the follower did not wait for its own store")
	}
	if s := inspect(t, c, "web"); s.ID != id {
		t.Errorf("inspect: %v", s.ID)
	}
	_, _, err := c.ServiceInspectWithRaw(t.Context(), "none", swarm.ServiceInspectOptions{})
	wantError(t, err, cerrdefs.IsNotFound, "service none not found")
	if code, _, text := raw(t, socketOf(c), http.MethodGet, "/meshswarm/services/web/explain", ""); code != 200 ||
		!strings.Contains(text, `"ServiceID":"`+id+`"`) {
		t.Errorf("explain: %d %s", code, text)
	}
	uneven := createUneven(t, leader, c, "uneven")
	if code, _, text := raw(t, socketOf(c), http.MethodPost, "/meshswarm/services/uneven/rebalance", ""); code != 200 ||
		follower.store.View().Service(uneven).Rebalance == nil {
		t.Errorf("rebalance: %d %s", code, text)
	}
	n, err := c.NetworkCreate(t.Context(), "back", network.CreateOptions{Driver: "overlay"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := c.NetworkInspect(t.Context(), "back", network.InspectOptions{}); err != nil || got.ID != n.ID {
		t.Errorf("own store after a forwarded create: %v, %v", got.ID, err)
	}
	if err := c.NetworkRemove(t.Context(), "back"); err != nil {
		t.Errorf("remove network: %v", err)
	}
	_, err = c.NetworksPrune(t.Context(), filters.NewArgs())
	wantError(t, err, cerrdefs.IsUnavailable, "container engine") // the part about the swarm succeeded
	leader.onLogs(func(context.Context, string, string, container.LogsOptions) (io.ReadCloser, bool, error) {
		return io.NopCloser(strings.NewReader(string(engineLog("out:far")))), false, nil
	})
	addTask(t, leader, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	rc, err := c.ServiceLogs(t.Context(), "web", container.LogsOptions{ShowStdout: true})
	if err != nil {
		t.Fatal(err)
	}
	if out, _, err := readAll(t, rc); err != nil || out != "far\n" {
		t.Errorf("logs: %q, %v", out, err)
	}
	if err := c.ServiceRemove(t.Context(), "web"); err != nil { // a response without a body
		t.Fatal(err)
	}
	if !follower.store.View().Service(id).PendingDelete {
		t.Error("the follower did not wait after the removal")
	}
	before := rt.calls.Load()
	if code, _, text := raw(t, socketOf(c), http.MethodGet, api.RouteState.Path, ""); code != 200 ||
		!strings.Contains(text, `"SHA256":"`) {
		t.Errorf("the follower's own state: %d %s", code, text)
	}
	if info, err := c.Info(t.Context()); err != nil || info.Swarm.NodeID != testWorker || rt.calls.Load() != before {
		t.Errorf("info must not be forwarded: %v, %v", info.Swarm.NodeID, err)
	}
}

func TestForwardWithoutLeader(t *testing.T) {
	t.Parallel()
	leader, follower, c, rt := pair(t)
	// The leader is deposed, and the follower becomes leader while the request waits.
	leader.setLeader("")
	errs := make(chan error, 1)
	go func() {
		_, err := c.ServiceCreate(t.Context(), spec("web"), swarm.ServiceCreateOptions{})
		errs <- err
	}()
	polltest.Until(t, "the first try", func() bool { return rt.calls.Load() > 0 })
	follower.setLeader(testWorker)
	if err := <-errs; err != nil {
		t.Errorf("create across an election: %v", err)
	}
	if follower.store.View().ServiceByName("web") == nil {
		t.Error("not created here")
	}
	follower.setLeader("")
	began := time.Now()
	_, err := c.ServiceList(t.Context(), swarm.ServiceListOptions{})
	wantError(t, err, cerrdefs.IsUnavailable, "The swarm does not have a leader")
	follower.setLeader(testNode) // there is a leader, but it does not serve yet
	wantError(t, control.NoLeader(follower), cerrdefs.IsUnavailable, "The swarm's leader does not answer yet")
	follower.setLeader("")
	if time.Since(began) < 500*time.Millisecond {
		t.Error("it did not wait for an election")
	}
	if list, err := c.NetworkList(t.Context(), network.ListOptions{}); err != nil || len(list) == 0 {
		t.Errorf("networks without a leader: %v, %v", list, err)
	}
}

// If leadership ends during a change, the change goes to the next leader if it was certainly not made. Otherwise the
// error says that this is not known.
func TestForwardAcrossDeposition(t *testing.T) {
	leader, follower, c, _ := pair(t)
	leader.mu.Lock()
	leader.before = func() { leader.setLeader(""); follower.setLeader(testWorker) }
	leader.mu.Unlock()
	if _, err := c.ServiceCreate(t.Context(), spec("web"), swarm.ServiceCreateOptions{}); err != nil {
		t.Errorf("a change that was not made is not asked of the next leader: %v", err)
	}
	if leader.store.View().ServiceByName("web") != nil || follower.store.View().ServiceByName("web") == nil {
		t.Error("the service is not where the leader is")
	}
	follower.mu.Lock()
	follower.lose = errors.New("leadership lost meanwhile")
	follower.mu.Unlock()
	_, err := c.ServiceCreate(t.Context(), spec("again"), swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsUnavailable, control.TextOpen)
}

// A stopped leader keeps its connections open. Requests to it continue as soon as another manager leads.
func TestForwardToStoppedLeader(t *testing.T) {
	_, follower, _, _ := pair(t)
	stopped := httptest.NewServer(
		http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
	)
	t.Cleanup(stopped.Close)
	l := managerNode(follower)
	l.status.NodeID = testWorker
	_, c := start(t, Config{Node: l, Member: memberWith(Member{Forward: &toServer{url: stopped.URL}})})
	got := make(chan error, 1)
	go func() {
		_, err := c.ServiceList(t.Context(), swarm.ServiceListOptions{})
		got <- err
	}()
	go func() {
		_, err := c.ServiceCreate(t.Context(), spec("web"), swarm.ServiceCreateOptions{})
		got <- err
	}()
	follower.mu.Lock()
	follower.leader, follower.addr = testWorker, "192.0.2.2:2377"
	follower.mu.Unlock()
	for range 2 {
		if err := <-got; err != nil && !strings.Contains(err.Error(), control.TextOpen) {
			t.Error(err)
		}
	}
}

func TestForwardedRequests(t *testing.T) {
	fc := newFakeCluster(t)
	s, _ := start(t, Config{Node: managerNode(fc)})
	do := func(method, path, body string) *httptest.ResponseRecorder {
		rec := httptest.NewRecorder()
		r := httptest.NewRequest(method, ForwardPrefix+path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		s.Handler().ServeHTTP(rec, r)
		return rec
	}
	for _, tt := range []struct {
		method, path, body string
		code               int
	}{
		{"GET", "/v1.51/services", "", 200}, {"POST", "/v1.51/networks/prune", "", 200},
		{"POST", "/v1.51/swarm/leave", "", 404}, {"GET", "/v1.51/info", "", 404}, {"GET", "/containers/json", "",
			404}, {"GET", "/images/json", "", 404},
		{"POST", "/v1.51/networks/create", `{"Name":"x","Driver":"bridge"}`, 404}, {"POST",
			"/networks/ingress/connect", `{}`, 404},
		{"DELETE", "/networks/mine", "", 404},
	} {
		rec := do(tt.method, tt.path, tt.body)
		if rec.Code != tt.code {
			t.Errorf("%s %s: %d %s", tt.method, tt.path, rec.Code, rec.Body)
		}
		if rec.Header().Get(api.IndexHeader) == "" {
			t.Errorf("%s %s: no index", tt.method, tt.path)
		}
	}
	fc.setLeader(testWorker)
	if rec := do("GET", "/v1.51/services", ""); rec.Code != 503 || rec.Header().Get(notLeaderHeader) == "" {
		t.Errorf("not the leader: %d %v", rec.Code, rec.Header())
	}
}
