package stats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const second = uint64(time.Second)

// testSwarm has the nodes a and b, the task web1 of web on a, and db1 of db on b.
type testSwarm struct {
	*Collector
	t       testing.TB
	store   *state.Store
	reports map[string]*Report
	clock   time.Time
	// ahead is by how many seconds the clocks of nodes differ from clock.
	ahead map[string]int64
}

func newTestSwarm(t testing.TB) *testSwarm {
	s := &testSwarm{t: t, store: state.New(), reports: map[string]*Report{}, clock: time.Now()}
	s.Collector = NewCollector(CollectorConfig{
		Store: s.store, HasLeader: func() bool { return true }, ListenAddr: netip.MustParseAddr("127.0.0.1"),
		Logger: slog.New(slog.DiscardHandler),
		Report: func(_ context.Context, id string) (*Report, error) {
			if r := s.reports[id]; r != nil {
				timed := *r
				timed.Time = s.clock.Unix() + s.ahead[id]
				return &timed, nil
			}
			return nil, errors.New("page not found")
		},
	})
	s.apply(state.Create, &state.Cluster{ID: "swarm"}, readyNode("a"), readyNode("b"),
		replicated("web"), replicated("db"), running("web1", "web", "a"), running("db1", "db", "b"))
	return s
}

func readyNode(id string) *state.Node {
	return &state.Node{
		ID: id, Description: swarm.NodeDescription{Hostname: "host-" + id},
		Status: swarm.NodeStatus{State: swarm.NodeStateReady},
	}
}

func replicated(id string) *state.Service {
	s, replicas := &state.Service{ID: id}, uint64(2)
	s.Spec.Name, s.Spec.Labels = "shop_"+id, map[string]string{state.LabelStack: "shop"}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	return s
}

func running(id, service, node string) *state.Task {
	return &state.Task{
		ID: id, ServiceID: service, ServiceName: "shop_" + service, Slot: 1, NodeID: node,
		DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
	}
}

func (s *testSwarm) apply(action state.Action, objects ...state.Object) {
	s.t.Helper()
	b := state.Batch{Time: time.Now()}
	for _, o := range objects {
		b.Ops = append(b.Ops, state.Op{Action: action, Object: o, Expected: o.Head().Modified})
	}
	if err := s.store.Apply(s.store.Index()+1, b); err != nil {
		s.t.Fatal(err)
	}
}

func change[T state.Object](s *testSwarm, o T, how func(T)) {
	s.t.Helper()
	o = o.CloneObject().(T)
	how(o)
	s.apply(state.Update, o)
}

// step lets ten seconds pass, and makes a round.
func (s *testSwarm) step() {
	s.clock = s.clock.Add(10 * time.Second)
	s.round(s.t.Context(), s.clock)
}

// work sets the reports after n times ten seconds of steady work.
func (s *testSwarm) work(n uint64) {
	s.reports["a"] = &Report{
		Clock: n * 10 * second, CPU: n * 15 * second, Cores: 2, Memory: 700, MemoryTotal: 1000, Relayed: []string{"b"},
		Tasks: []TaskReport{{"web1", Resources{n * 5 * second, 100, n * 10, n * 20}, Counts{Sent: n * 30}}},
		Pairs: []PairReport{
			{"web", "db", Counts{n * 1000, 0, n * 40, n * 10, n * 10, n * 2, n * 6e6}},
			{"", "web", Counts{Sent: n * 50}},
		},
	}
	s.reports["b"] = &Report{
		Clock: n * 10 * second, EngineError: "it is away",
		Tasks: []TaskReport{{"db1", Resources{Memory: 200}, Counts{Received: n * 70, Retransmissions: n * 20}}},
		Pairs: []PairReport{{"web", "db", Counts{Received: n * 9000, Retransmissions: n * 20}}},
	}
}

func (s *testSwarm) metrics() string {
	w := httptest.NewRecorder()
	s.ServeMetrics(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return w.Body.String()
}

func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.EquateApprox(1e-5, 0)); d != "" {
		t.Errorf("%s (-want +got):\n%s", what, d)
	}
}

func TestRates(t *testing.T) {
	s := newTestSwarm(t)
	for n := range uint64(2) {
		s.work(100 + n)
		s.step()
	}
	web := api.Usage{CPU: 0.5, Memory: 100, DiskRead: 1, DiskWrite: 2, BytesOut: 3}
	db := api.Usage{Memory: 200, BytesIn: 7, Retransmissions: 2}
	served := db
	served.Connections, served.Refusals, served.RTT = 4, 1, 0.003
	want := api.Stats{
		Time: s.clock, Interval: 5, StoresWritable: true,
		Nodes: []api.NodeStats{
			{
				ID: "a", Reporting: true, CPU: 1.5, Cores: 2, Memory: 700, MemoryTotal: 1000, Tasks: web,
				Ways: map[string]string{"b": "relayed"},
			},
			{ID: "b", Reporting: true, EngineError: "it is away", Tasks: db, Ways: map[string]string{"a": "direct"}},
		},
		Services: []api.ServiceStats{{ID: "db", Usage: served}, {ID: "web", Usage: web}},
		Traffic: []api.Traffic{{To: "web", Sent: 5}, {
			From: "web", To: "db", Sent: 100, Received: 900,
			Connections: 4, Refusals: 1, Retransmissions: 3, RTT: 0.003,
		}},
	}
	equal(t, "stats", s.Stats(), want)
	equal(t, "tasks", s.Service("web").Tasks, []api.TaskStats{{ID: "web1", NodeID: "a", Slot: 1, Usage: web}})

	s.step() // the nodes have not measured again
	want.Time = s.clock
	equal(t, "stats of the same reports", s.Stats(), want)
	equal(t, "history of web", s.Service("web").History.CPU, []float32{0.5, 0.5})
	equal(t, "history of a", s.Node("a").History.Memory, []float32{700, 700})
	equal(t, "total", s.now.Load().pairs[pair{"web", "db"}].total.Connections, uint64(40))

	s.work(1) // their agents have started again
	s.step()
	equal(t, "after a restart", s.Stats().Traffic[1].TCPStats, api.TCPStats{RTT: 0.003})
	s.work(2)
	s.step()
	equal(t, "total after a restart", s.now.Load().pairs[pair{"web", "db"}].total.Connections, uint64(80))
}

// A node that has never answered, or has stopped to answer, has no figures, and what has ended leaves nothing.
func TestWhatEndsGoes(t *testing.T) {
	s := newTestSwarm(t)
	s.apply(state.Create, readyNode("old"))
	for n := range uint64(2) {
		s.work(n + 1)
		s.step()
	}
	equal(t, "an old node", s.Node("old").Now, api.NodeStats{ID: "old", Ways: map[string]string{}})
	delete(s.reports, "a")
	s.step()
	if !s.Node("a").Now.Reporting {
		t.Error("a node is dropped after one missed report")
	}
	for range 3 {
		s.step()
	}
	if s.Node("a").Now.Reporting || s.Service("web").Now.Memory != 0 {
		t.Errorf("a silent node still counts: %+v", s.Stats())
	}
	s.work(10)
	v := s.store.View()
	s.apply(state.Delete, v.Task("db1"), v.Service("db"), v.Node("b"))
	s.step()
	if text := s.metrics(); strings.Contains(text, "shop_db") || strings.Contains(text, "host-b") {
		t.Errorf("the metrics have what has ended:\n%s", text)
	}
	if len(s.histories) != 2 || len(s.Stats().Traffic) != 1 {
		t.Errorf("%d histories, traffic %v", len(s.histories), s.Stats().Traffic)
	}
	s.reports["a"] = &Report{Clock: 1000 * second}
	s.clock = s.clock.Add(quietAfter)
	s.step()
	if len(s.now.Load().pairs) != 0 {
		t.Errorf("quiet pairs stay: %v", s.now.Load().pairs)
	}
}

// A node without tasks is seldom asked, until a client reads the figures or the node gets a task.
func TestIdleNodeRests(t *testing.T) {
	s := newTestSwarm(t)
	s.apply(state.Create, readyNode("idle"))
	clock := uint64(0)
	asked := func(rounds int) (n int) {
		for range rounds {
			clock += 10 * second
			s.reports["idle"] = &Report{Clock: clock}
			s.step()
			if s.now.Load().reports["idle"].report.Clock == clock {
				n++
			}
		}
		return n
	}
	equal(t, "until it has rates", asked(2), 2)
	equal(t, "in two minutes", asked(12), 2)
	s.clock = s.clock.Add(-time.Hour) // so that the real clock is ahead
	s.Stats()
	equal(t, "for a client", asked(3), 3)
	s.read.Store(0)
	s.apply(state.Create, running("web2", "web", "idle"))
	equal(t, "with a task", asked(3), 3)
}

// The first `meshswarm status` of a new swarm has figures.
func TestEmptySwarmIsMeasured(t *testing.T) {
	s := newTestSwarm(t)
	v := s.store.View()
	s.apply(state.Delete, v.Task("web1"), v.Task("db1"), v.Service("web"), v.Service("db"))
	s.work(1)
	s.step()
	equal(t, "a node reports", s.Stats().Nodes[0].Reporting, true)
}

// A node's report counts only for its own tasks and their services, and no figure in it breaks a response.
func TestLyingNode(t *testing.T) {
	s := newTestSwarm(t)
	s.apply(state.Create, readyNode("evil"))
	for n := range uint64(2) {
		huge := n * math.MaxUint64
		counts := Counts{huge, huge, huge, huge, huge, n, huge}
		s.reports["evil"] = &Report{
			Clock: n * minSpan, CPU: huge, Unreached: []string{"nobody"},
			Tasks: []TaskReport{{"web1", Resources{huge, huge, huge, huge}, counts}, {ID: "invented"}},
			Pairs: []PairReport{{"web", "db", counts}, {"", "invented", counts}, {"", "db", counts}},
		}
		s.step()
	}
	got := s.Stats()
	if got.Services[1].Usage != (api.Usage{}) || len(s.Node("evil").Tasks) != 0 || len(got.Nodes[2].Ways) != 2 {
		t.Errorf("it was believed: %+v", got)
	}
	if len(got.Traffic) != 1 || got.Traffic[0].From != "" { // each node serves published ports
		t.Errorf("traffic: %+v", got.Traffic)
	}
	if _, err := json.Marshal([]any{got, s.Node("evil"), s.Service("db")}); err != nil {
		t.Error(err)
	}
}

func TestReportLimits(t *testing.T) {
	for name, text := range map[string]string{
		"long":        `{"EngineError":"` + strings.Repeat("x", maxReportBytes) + `"}`,
		"many values": `{"Tasks":[` + strings.Repeat("{},", maxReportValues+1) + `{}]}`,
		"negative":    `{"CPU":-1}`,
	} {
		if _, err := readReport(strings.NewReader(text)); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	// The largest report of an honest node is accepted.
	id, n := strings.Repeat("i", 25), uint64(1e15)
	full := Report{EngineError: "\x1b[2J" + strings.Repeat("e", 1000)}
	for range 2 * maxReportPairs {
		counts := Counts{n, n, n, n, n, n, n}
		full.Tasks = append(full.Tasks, TaskReport{id, Resources{n, n, n, n}, counts})
		full.Pairs, full.Relayed = append(full.Pairs, PairReport{id, id, counts}), append(full.Relayed, id)
	}
	full.clip()
	text, _ := json.Marshal(full)
	got, err := readReport(strings.NewReader(string(text)))
	if err != nil || len(got.EngineError) != maxEngineError || got.EngineError[0] != ' ' {
		t.Errorf("%d bytes: %v", len(text), err)
	}
}

func TestRestarts(t *testing.T) {
	s := newTestSwarm(t)
	once := replicated("once")
	once.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}
	s.apply(state.Create, once)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	_, w := s.store.ViewAndWatch()
	go func() { defer close(done); s.restarts.follow(ctx, s.store, w) }()
	defer func() { stop(); <-done }()
	s.step()
	for i, c := range []struct {
		service      string
		desired, end swarm.TaskState
	}{
		{"once", swarm.TaskStateRunning, swarm.TaskStateComplete},
		{"db", swarm.TaskStateShutdown, swarm.TaskStateFailed},
		{"web", swarm.TaskStateRunning, swarm.TaskStateFailed},
		{"web", swarm.TaskStateRunning, swarm.TaskStateComplete},
		{"web", swarm.TaskStateReady, swarm.TaskStateRejected},
	} {
		task := running(fmt.Sprint("t", i), c.service, "a")
		task.DesiredState = c.desired
		s.apply(state.Create, task)
		change(s, s.store.View().Task(task.ID), func(t *state.Task) { t.Status.State = c.end })
		change(s, s.store.View().Task(task.ID), func(t *state.Task) { t.DesiredState = swarm.TaskStateShutdown })
		s.apply(state.Delete, s.store.View().Task(task.ID))
	}
	polltest.Within(t, 2*time.Minute, "three restarts",
		func() bool { return s.restarts.counts(s.store, s.clock).total["web"] == 3 })
	s.step()
	equal(t, "totals", s.now.Load().restarts, map[string]uint64{"web": 3, "a": 3})
	equal(t, "last hour", s.Service("web").Now.Restarts, 3)
	s.clock = s.clock.Add(2 * time.Hour)
	s.step()
	equal(t, "two hours later", s.Service("web").Now.Restarts, 0)
	equal(t, "history", slices.Compact(s.Service("web").History.Restarts), []float32{3, 0})
}

// The metrics address follows the swarm's spec, and is tried again while another program has it.
func TestMetricsAddress(t *testing.T) {
	t.Parallel()
	s := newTestSwarm(t)
	s.cfg.ListenAddr = netip.MustParseAddr("127.94.65.1")
	other, err := net.Listen("tcp", "127.94.65.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	addr := other.Addr().String()
	set := func(value string) {
		change(s, s.store.View().Cluster(), func(c *state.Cluster) {
			c.Spec.Labels = map[string]string{state.LabelMetrics: value}
		})
	}
	set(fmt.Sprint(other.Addr().(*net.TCPAddr).Port))
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); s.Run(ctx) }()
	defer func() { stop(); <-done }()
	polltest.Within(t, 2*time.Minute, "an error", func() bool { return strings.Contains(s.Stats().MetricsError, addr) })
	other.Close()
	polltest.Within(t, 2*time.Minute, "the address",
		func() bool { return s.Stats().MetricsAddr == addr && s.Stats().MetricsError == "" })
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, want := range map[string]string{"/metrics": "meshswarm_swarm_has_leader 1", "/_ping": "not found"} {
		resp, err := client.Get("http://" + addr + path)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if !strings.Contains(string(text), want) {
			t.Errorf("%s: %s", path, text)
		}
	}
	set("")
	polltest.Within(t, 2*time.Minute, "no address", func() bool { return s.Stats().MetricsAddr == "" })
	if c, err := net.Dial("tcp", addr); err == nil {
		c.Close()
		t.Error("it still listens")
	}
}

// BenchmarkRound is a round of 10,000 tasks of 1,000 services on 500 nodes, without the network.
func BenchmarkRound(b *testing.B) {
	s := newTestSwarm(b)
	for i := range 1000 {
		s.apply(state.Create, replicated(fmt.Sprint("s", i)))
	}
	for i := range 10_000 {
		node, service := fmt.Sprint("n", i/20), fmt.Sprint("s", i%1000)
		if i%20 == 0 {
			s.apply(state.Create, readyNode(node))
			s.reports[node] = &Report{}
		}
		task, r := running(fmt.Sprint("t", i), service, node), s.reports[node]
		s.apply(state.Create, task)
		r.Tasks = append(r.Tasks, TaskReport{ID: task.ID})
		for j := range 3 {
			r.Pairs = append(r.Pairs, PairReport{From: service, To: fmt.Sprint("s", (i+j)%1000)})
		}
	}
	b.Run("collect", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			for _, r := range s.reports {
				r.Clock += 10 * second
			}
			s.step()
		}
	})
	b.Run("metrics", func(b *testing.B) {
		s.step()
		b.ReportAllocs()
		for b.Loop() {
			s.now.Load().renderMetrics()
		}
	})
}

// A scrape that comes between two agents of an upgrade is answered by the second, after its first round.
func TestMetricsOutliveAnUpgrade(t *testing.T) {
	sockets := new(handover.Sockets)
	defer sockets.Release()
	const addr = "127.94.65.2:9465"
	run := func() (s *testSwarm, end func()) {
		s = newTestSwarm(t)
		s.cfg.Sockets = sockets
		change(s, s.store.View().Cluster(), func(c *state.Cluster) {
			c.Spec.Labels = map[string]string{state.LabelMetrics: addr}
		})
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); s.Run(ctx) }()
		return s, func() { stop(); <-done }
	}
	old, end := run()
	polltest.Within(t, 2*time.Minute, "the address", func() bool { return old.Stats().MetricsAddr == addr })
	equal(t, "keep", sockets.Keep(), nil)
	end()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "GET /metrics HTTP/1.0\r\n\r\n")
	_, end = run()
	defer end()
	if text, err := io.ReadAll(c); !strings.Contains(string(text), "meshswarm_swarm_has_leader 1") {
		t.Errorf("%v: %s", err, text)
	}
}

func TestClockAhead(t *testing.T) {
	for ahead, want := range map[int64]float64{0: 0, -100: 0, 600: 600, -1800: -1800} {
		s := newTestSwarm(t)
		s.work(1)
		s.ahead = map[string]int64{"a": ahead}
		s.round(t.Context(), s.clock)
		nodes := s.Stats().Nodes
		equal(t, "clocks", []float64{nodes[0].ClockAhead, nodes[1].ClockAhead}, []float64{want, 0})
	}
}
