package dispatch

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

func TestSessionFlow(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	stored := f.store.View().Node("n1")
	if stored.Description.Hostname != "host-n1" || stored.Status.Addr != "127.0.0.1" || stored.MinPort != 1024 ||
		stored.CertExpiry.IsZero() {
		t.Errorf("stored %+v", stored)
	}
	polltest.Until(t, "full assignments", func() bool { return n.has() })

	f.addTask("t1", "n1", swarm.TaskStateAssigned)
	f.addTask("t2", "n1", swarm.TaskStateAssigned)
	f.addTask("t3", "n2", swarm.TaskStateAssigned)
	polltest.Until(t, "two tasks", func() bool { return n.has("t1", "t2") })
	task := f.store.View().Task("t1")
	f.propose(state.Op{Action: state.Delete, Object: task})
	polltest.Until(t, "one task", func() bool { return n.has("t2") })

	// Statuses.
	n.client.Report("t2", swarm.TaskStatus{State: swarm.TaskStatePreparing, Message: "preparing"})
	n.client.Report("t2", swarm.TaskStatus{
		Timestamp: time.Now(), State: swarm.TaskStateRunning, Message: "started",
		ContainerStatus: &swarm.ContainerStatus{ContainerID: "abc", PID: 7},
	})
	polltest.Until(t, "running",
		func() bool { return f.store.View().Task("t2").Status.State == swarm.TaskStateRunning })
	if got := f.store.View().Task("t2"); got.Status.ContainerStatus == nil ||
		got.Status.ContainerStatus.ContainerID != "abc" || got.AppliedAt.IsZero() {
		t.Errorf("stored %+v", got.Status)
	}
	polltest.Until(t, "acknowledged", func() bool { return n.client.Unreported() == 0 })
	since := f.store.View().Task("t2").RunningAt
	if since.IsZero() {
		t.Error("it is not stored since when the task runs")
	}
	n.client.Report("t2", swarm.TaskStatus{
		Timestamp: time.Now(), State: swarm.TaskStateRunning, Message: "still",
		PortStatus: state.Observed{Served: true}.PortStatus(),
	})
	polltest.Until(t, "next status", func() bool { return f.store.View().Task("t2").Status.Message == "still" })
	if got := f.store.View().Task("t2").RunningAt; !got.Equal(since) {
		t.Errorf("runs since %s, then since %s", since, got)
	}
	if !f.store.View().Task("t2").Served {
		t.Error("the task is not stored as a server")
	}

	// Statuses of another node's task and stale ones change nothing, and the client does not keep them forever.
	n.client.Report("t3", swarm.TaskStatus{State: swarm.TaskStateFailed})
	n.client.Report("t2", swarm.TaskStatus{State: swarm.TaskStateReady})
	n.client.Report("nonesuch", swarm.TaskStatus{State: swarm.TaskStateFailed})
	polltest.Until(t, "dropped", func() bool { return n.client.Unreported() == 0 })
	v := f.store.View()
	if v.Task("t3").Status.State != swarm.TaskStateAssigned || v.Task("t2").Status.State != swarm.TaskStateRunning {
		t.Errorf("t3 %s, t2 %s", v.Task("t3").Status.State, v.Task("t2").Status.State)
	}

	// The end of a connection does not mark the node down.
	n.stop()
	polltest.Until(t, "no session", func() bool { return m.dispatcher.sessionCount() == 0 })
	if s := f.nodeState("n1"); s != swarm.NodeStateReady {
		t.Errorf("node is %s at once", s)
	}
	m.expire("n1")
	f.becomes("n1", swarm.NodeStateDown)
	f.runNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
}

// rawSession is a session whose messages the test sends itself.
type rawSession struct {
	t *testing.T
	*rpc.Stream
}

func (m *manager) raw(id string) *rawSession {
	m.t.Helper()
	c := m.rpcClient(secretstest.Identity(m.t, m.authority, id, secrets.RoleWorker))
	s, err := c.Open(m.t.Context(), m.addr, rpc.PathSession)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(s.Close)
	r := &rawSession{m.t, s}
	r.send(upMessage{Facts: &Facts{Description: swarm.NodeDescription{Hostname: id}}})
	r.until("welcome", func(d downMessage) bool { return d.Welcome != nil })
	return r
}

func (r *rawSession) send(m upMessage) {
	r.t.Helper()
	if err := r.Send(m); err != nil {
		r.t.Fatal(err)
	}
}

// Receive reads the next message in JSON.
func (r *rawSession) Receive(m *downMessage) error {
	for {
		message, err := r.ReceiveRaw()
		if err != nil {
			return err
		}
		if len(message) == 0 {
			return nil
		}
		if !assign.IsShare(message) {
			return json.Unmarshal(message, m)
		}
	}
}

// until receives messages until one is ok.
func (r *rawSession) until(what string, ok func(downMessage) bool) downMessage {
	r.t.Helper()
	for range 1000 {
		var m downMessage
		if err := r.Receive(&m); err != nil {
			r.t.Fatalf("%s: %v", what, err)
		}
		if ok(m) {
			return m
		}
	}
	r.t.Fatalf("%s: did not come", what)
	return downMessage{}
}

// ends reads until the leader ends the session.
func (r *rawSession) ends(what string) {
	r.t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for r.Receive(&downMessage{}) == nil {
		}
	}()
	select {
	case <-done:
	case <-time.After(time.Minute):
		r.t.Fatalf("%s: the session does not end", what)
	}
}

func TestResync(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	f.addTask("t1", "n1", swarm.TaskStateAssigned)
	r := m.raw("n1")
	full := r.until("full", func(d downMessage) bool { return d.Delta != nil })
	if !full.Delta.Full || full.Delta.Seq != 1 || len(full.Delta.Set.Tasks) != 1 {
		t.Errorf("first delta %+v", full.Delta)
	}
	f.addTask("t2", "n1", swarm.TaskStateAssigned)
	// There may be another delta before, which says that the node is ready.
	next := r.until("delta", func(d downMessage) bool { return d.Delta != nil && len(d.Delta.Set.Tasks) > 0 })
	if next.Delta.Full || next.Delta.Seq < 2 || len(next.Delta.Set.Tasks) != 1 {
		t.Errorf("second delta %+v", next.Delta)
	}
	r.send(upMessage{Resync: true})
	again := r.until("full again", func(d downMessage) bool { return d.Delta != nil && d.Delta.Full })
	if again.Delta.Seq <= next.Delta.Seq || len(again.Delta.Set.Tasks) != 2 {
		t.Errorf("after resync %+v", again.Delta)
	}
}

// After a gap the client requests all assignments once, and ignores deltas until they arrive.
func TestClientNoticesGap(t *testing.T) {
	t.Parallel()
	c, err := NewClient(ClientConfig{
		RPC:      &rpc.Client{},
		Managers: func() []string { return nil },
		Facts:    func() Facts { return Facts{} },
		Handler:  &node{},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := &clientSession{Client: c, ctx: t.Context(), toSend: make(chan upMessage, 10)}
	c.digest()
	tasks := func(ids ...string) state.Assignments {
		a := state.Assignments{Tasks: map[string]state.AssignedTask{}}
		for _, id := range ids {
			a.Tasks[id] = state.AssignedTask{}
		}
		return a
	}
	s.apply(downMessage{Delta: &state.Delta{Seq: 1, Index: 11, Full: true, Set: tasks("a")}})
	s.apply(downMessage{Delta: &state.Delta{Seq: 2, Index: 13, Set: tasks("b")}, More: true})
	if a, index, _ := c.latest.take(); len(a.Tasks) != 1 || index != 11 {
		t.Errorf("half an update was passed on: %v, %d", a.Tasks, index)
	}
	s.apply(downMessage{Delta: &state.Delta{Seq: 3, Index: 13, Set: tasks("c")}})
	if a, index, _ := c.latest.take(); len(a.Tasks) != 3 || index != 13 {
		t.Errorf("have %v, %d", a.Tasks, index)
	}
	s.apply(downMessage{Delta: &state.Delta{Seq: 5, Set: tasks("e")}})
	s.apply(downMessage{Delta: &state.Delta{Seq: 6, Set: tasks("f")}})
	if _, _, ok := c.latest.take(); ok || len(s.toSend) != 1 || !(<-s.toSend).Resync {
		t.Error("no resync after a gap, or more than one")
	}
	s.apply(downMessage{Delta: &state.Delta{Seq: 7, Index: 17, Full: true, Set: tasks("z")}})
	if a, index, _ := c.latest.take(); len(a.Tasks) != 1 || index != 17 {
		t.Errorf("after resync %v, %d", a.Tasks, index)
	}
}

func TestHeartbeatLossMarksDown(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk := newClock()
	m := f.startManager("m1", func(c *Config) { c.Clock = clk }).lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	r := m.raw("n1")
	f.becomes("n1", swarm.NodeStateReady)
	beats := func() time.Time {
		t := m.dispatcher.term
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.deadlines["n1"]
	}
	for range 8 { // for six seconds
		clk.step(DefaultPeriod)
		if err := r.Send(nil); err != nil {
			t.Fatal(err)
		}
		polltest.Until(t, "heartbeat received", func() bool { return beats().Equal(clk.Now().Add(DefaultTimeout)) })
	}
	clk.step(2400 * time.Millisecond)
	if s := f.nodeState("n1"); s != swarm.NodeStateReady {
		t.Fatalf("node is %s too early", s)
	}
	clk.step(150 * time.Millisecond)
	f.becomes("n1", swarm.NodeStateDown)
	n := f.store.View().Node("n1")
	if n.Status.Message != "heartbeat failure" || n.Down.IsZero() {
		t.Errorf("%+v, down since %s", n.Status, n.Down)
	}
	if len(n.Downs) != 1 || !n.Downs[0].Equal(n.Down) {
		t.Errorf("stored downs %v, last %s", n.Downs, n.Down)
	}
	if late := n.Down.Sub(beats()); !beats().IsZero() && late > 500*time.Millisecond {
		t.Errorf("marked %s late", late)
	}
	r.ends("silent node")
}

// A node that restarts gets extra time, more if it asks for that, and does not count as flapping.
func TestRestartIsNoFailure(t *testing.T) {
	t.Parallel()
	for asks, gets := range map[time.Duration]time.Duration{
		0: MaxSilence, time.Minute: time.Minute, time.Hour: maxAbsence,
	} {
		t.Run(asks.String(), func(t *testing.T) { testRestart(t, asks, gets) })
	}
}

func testRestart(t *testing.T, asks, gets time.Duration) {
	f := newSwarm(t)
	clk := newClock()
	m := f.startManager("m1", func(c *Config) { c.Clock = clk }).lead()
	f.endingTimeout = time.Hour // the leader gets the last message, however busy the machine is
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	polltest.Until(t, "the node is welcomed", func() bool { return n.client.leader.Load() == m.addr })
	n.client.SetAbsence(asks)
	n.stop()
	polltest.Until(t, "the leader knows that the process stops", func() bool {
		term := m.dispatcher.term
		term.mu.Lock()
		defer term.mu.Unlock()
		_, stopped := term.stopped["n1"]
		return stopped
	})
	clk.step(gets - 100*time.Millisecond)
	if s := f.nodeState("n1"); s != swarm.NodeStateReady {
		t.Fatalf("a node that restarts is %s", s)
	}
	clk.step(200 * time.Millisecond)
	f.becomes("n1", swarm.NodeStateDown)
	if n := f.store.View().Node("n1"); len(n.Downs) != 0 || n.Down.IsZero() {
		t.Errorf("down since %s, failures %v", n.Down, n.Downs)
	}
}

// Only the latest failures of a node are kept.
func TestDownsAreLimited(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	f.addNode("n1", swarm.NodeRoleWorker)
	m := f.startManager("m1").lead()
	first := time.Now().Add(-time.Hour).UTC().Round(0)
	change(f, f.store.View().Node("n1"), func(n *state.Node) {
		n.Status.State = swarm.NodeStateReady
		for i := range state.MaxDowns {
			n.Downs = append(n.Downs, first.Add(time.Duration(i)*time.Minute))
		}
	})
	term, err := m.dispatcher.current()
	if err != nil {
		t.Fatal(err)
	}
	term.mu.Lock()
	term.lastContact["n1"] = contact{at: time.Now()}
	term.mu.Unlock()
	if err := term.markDown(t.Context(), []string{"n1"}); err != nil {
		t.Fatal(err)
	}
	n := f.store.View().Node("n1")
	if len(n.Downs) != state.MaxDowns || !n.Downs[0].Equal(first.Add(time.Minute)) ||
		!n.Downs[state.MaxDowns-1].Equal(n.Down) {
		t.Errorf("stored downs %v, last %s", n.Downs, n.Down)
	}
}

// A new leader gives every ready node six periods.
func TestGraceOfNewLeader(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	f.addNode("n1", swarm.NodeRoleWorker)
	change(f, f.store.View().Node("n1"), func(n *state.Node) { n.Status.State = swarm.NodeStateReady })
	clk := newClock()
	m := f.startManager("m1", func(c *Config) { c.Clock = clk }).lead()
	polltest.Until(t, "deadline set", func() bool {
		m.dispatcher.term.mu.Lock()
		defer m.dispatcher.term.mu.Unlock()
		return len(m.dispatcher.term.deadlines) == 1
	})
	clk.step(4400 * time.Millisecond)
	if s := f.nodeState("n1"); s != swarm.NodeStateReady {
		t.Fatalf("node is %s before the grace ends", s)
	}
	clk.step(200 * time.Millisecond)
	f.becomes("n1", swarm.NodeStateDown)
}

// A node that is marked as down while it has a session becomes ready again.
func TestSessionKeepsNodeReady(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	change(f, f.store.View().Node("n1"), func(n *state.Node) { n.Status.State = swarm.NodeStateDown })
	f.becomes("n1", swarm.NodeStateReady)
}

func TestNewerSessionReplaces(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	first := m.raw("n1")
	second := m.raw("n1")
	first.ends("older session")
	f.addTask("t1", "n1", swarm.TaskStateAssigned)
	second.until("task", func(d downMessage) bool { return d.Delta != nil && len(d.Delta.Set.Tasks) == 1 })
}

func TestBadNodes(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	many := make([]TaskStatus, maxOps+1)
	labels := map[string]string{}
	for i := range maxLabels + 1 {
		labels[fmt.Sprint(i)] = "x"
	}
	for name, message := range map[string]upMessage{
		"too many statuses": {Batch: 1, Statuses: many},
		"hostname":          {Facts: &Facts{Description: swarm.NodeDescription{Hostname: "a\nb"}}},
		"labels": {
			Facts: &Facts{Description: swarm.NodeDescription{Engine: swarm.EngineDescription{Labels: labels}}},
		},
		"resources": {
			Facts: &Facts{Description: swarm.NodeDescription{Resources: swarm.Resources{NanoCPUs: -1}}},
		},
		"mesh key":        {Facts: &Facts{MeshKey: "c2hvcnQ="}},
		"control address": {Facts: &Facts{ControlAddr: "nonsense"}},
	} {
		t.Run(name, func(t *testing.T) {
			id := state.NewID()
			f.addNode(id, swarm.NodeRoleWorker)
			r := m.raw(id)
			r.t = t
			r.send(message)
			r.ends(name)
		})
	}
	t.Run("flood", func(t *testing.T) {
		f.addNode("n1", swarm.NodeRoleWorker)
		r := m.raw("n1")
		limit := m.dispatcher.term.session("n1").messageLimit
		if limit.Limit() != maxMessages {
			t.Errorf("a node may send %v messages a second, want %d", limit.Limit(), maxMessages)
		}
		limit.SetLimit(1) // a busy machine may not reach the real rate
		go func() {
			for r.Send(upMessage{Resync: true}) == nil {
			}
		}()
		r.ends("flood")
	})
}

func TestFactsAreStoredOnlyWhenChanged(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	r := m.raw("n1")
	r.until("full", func(d downMessage) bool { return d.Delta != nil })
	key := base64.StdEncoding.EncodeToString([]byte(fmt.Sprintf("%0*d", meshKeySize, 1)))
	facts := Facts{
		Description: swarm.NodeDescription{
			Hostname: "n1",
			Engine:   swarm.EngineDescription{Labels: map[string]string{"a": "b"}},
		},
		MeshKey: key, Endpoint: netip.MustParseAddrPort("0.0.0.0:51820"),
		PortErrors: map[string]string{"80/tcp": longText(2 * maxText)},
	}
	r.send(upMessage{Facts: &facts})
	polltest.Until(t, "stored", func() bool { return f.store.View().Node("n1").Mesh.PublicKey == key })
	n := f.store.View().Node("n1")
	if n.Mesh.Endpoint != netip.MustParseAddrPort("127.0.0.1:51820") || len(n.PortErrors["80/tcp"]) > maxText+3 ||
		n.ControlAddr != "" {
		t.Errorf("stored %+v", n)
	}
	index := f.store.Index()
	for range 3 {
		r.send(upMessage{Facts: &facts})
	}
	r.send(upMessage{Resync: true})
	r.until("full", func(d downMessage) bool { return d.Delta != nil && d.Delta.Full })
	if f.store.Index() != index {
		t.Error("the same facts were stored again")
	}

	f.addNode("n2", swarm.NodeRoleWorker)
	twin := m.raw("n2")
	twin.send(upMessage{Facts: &facts})
	twin.ends("node with another's mesh key")
}

func TestRemovedNode(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	v := f.store.View()
	cluster := v.Cluster().Clone()
	cluster.RemovedNodes = map[string]time.Time{"n1": time.Now().Add(time.Hour)}
	f.propose(
		state.Op{Action: state.Update, Object: cluster, Expected: v.Cluster().Modified},
		state.Op{Action: state.Delete, Object: v.Node("n1")},
	)
	polltest.Until(t, "the client gives up", func() bool { return n.renews.Load() == -1 })
}

func TestRoleChangeRenews(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	change(f, f.store.View().Node("n1"), func(n *state.Node) { n.Role = swarm.NodeRoleManager })
	polltest.Until(t, "the request to renew", func() bool { return n.renews.Load() > 0 })
}
