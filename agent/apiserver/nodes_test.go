package apiserver

import (
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
)

func TestNodes(t *testing.T) {
	fc, c := startManager(t)
	n, _, err := c.NodeInspectWithRaw(t.Context(), "node1")
	if err != nil {
		t.Fatal(err)
	}
	if m := n.ManagerStatus; m == nil || !m.Leader || m.Reachability != "reachable" || m.Addr != "192.0.2.1:2377" {
		t.Errorf("manager status: %+v", n.ManagerStatus)
	}
	if n, _, err := c.NodeInspectWithRaw(t.Context(), testWorker[:8]); err != nil || n.ManagerStatus != nil {
		t.Errorf("worker: %+v, %v", n.ManagerStatus, err)
	}
	for _, tt := range []struct{ k, v, want string }{
		{"name", "node", "node1 node2"}, {"name", "node2", "node2"}, {"role", "worker", "node2"}, {"membership",
			"accepted", "node1 node2"},
		{"membership", "pending", ""}, {"id", testWorker[:6], "node2"}, {"label", "zone=a",
			"node1 node2"}, {"node.label", "zone", ""},
	} {
		list, err := c.NodeList(t.Context(), swarm.NodeListOptions{Filters: filters.NewArgs(filters.Arg(tt.k, tt.v))})
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, n := range list {
			names = append(names, n.Description.Hostname)
		}
		if got := sorted(names); got != tt.want {
			t.Errorf("%s=%s: %q, want %q", tt.k, tt.v, got, tt.want)
		}
	}
	_, err = c.NodeList(t.Context(), swarm.NodeListOptions{Filters: filters.NewArgs(filters.Arg("role", "king"))})
	wantError(t, err, cerrdefs.IsInternal, "Invalid role filter")

	w, _, err := c.NodeInspectWithRaw(t.Context(), "node2")
	if err != nil {
		t.Fatal(err)
	}
	w.Spec.Availability, w.Spec.Labels = swarm.NodeAvailabilityDrain, map[string]string{"disk": "ssd"}
	if err := c.NodeUpdate(t.Context(), w.ID, w.Version, w.Spec); err != nil {
		t.Fatal(err)
	}
	if got := fc.store.View().Node(testWorker); got.Spec.Availability != "drain" || got.Spec.Labels["disk"] != "ssd" {
		t.Errorf("after update: %+v", got.Spec)
	}
	wantError(t, c.NodeUpdate(t.Context(), w.ID, w.Version, w.Spec), cerrdefs.IsInternal, "update out of sequence")
	w, _, _ = c.NodeInspectWithRaw(t.Context(), "node2")
	w.Spec.Role = "king"
	wantError(t, c.NodeUpdate(t.Context(), w.ID, w.Version, w.Spec), cerrdefs.IsInvalidArgument, `invalid Role: "king"`)
}

func TestRemoveNode(t *testing.T) {
	fc, c := startManager(t)
	remove := func(id string, force bool) error {
		return c.NodeRemove(t.Context(), id, swarm.NodeRemoveOptions{Force: force})
	}
	wantError(t, remove("node2", false), cerrdefs.IsInvalidArgument, "is not down and can't be removed: let it leave")
	wantError(t, remove("node2", false), cerrdefs.IsInvalidArgument, "has just left counts as down within seconds")
	wantError(t, remove("node1", true), cerrdefs.IsInvalidArgument,
		"is a member of the raft cluster. It must be demoted to worker before removal")
	dead := fc.store.View().Node(testNode).Clone()
	dead.ID, dead.Description.Hostname = "deadmanager", "node8"
	dead.Status.State, dead.Mesh.Addr = swarm.NodeStateDown, netip.Addr{}
	fc.apply(t, state.Op{Action: state.Create, Object: dead})
	fc.members = append(fc.members, state.Member{ID: dead.ID, Addr: "192.0.2.8:2377", Voter: true})
	wantError(t, remove("node8", false), cerrdefs.IsInvalidArgument, "remove it with --force")
	if err := remove("node8", true); err != nil {
		t.Errorf("remove a dead manager: %v", err)
	}
	if len(fc.members) != 1 || fc.store.View().Node(dead.ID) != nil {
		t.Errorf("after its removal: %v", fc.members)
	}
	wantError(t, remove("node9", true), cerrdefs.IsNotFound, "node node9 not found")
	n := fc.store.View().Node(testWorker).Clone()
	n.Status.State = swarm.NodeStateDown
	n.CertExpiry = time.Now().Add(time.Hour)
	fc.change(t, n)
	cl := fc.store.View().Cluster().Clone()
	cl.RemovedNodes = map[string]time.Time{"longgone": time.Now().Add(-time.Hour)}
	fc.change(t, cl)
	// It was a manager, and is about to leave the quorum.
	fc.members, fc.leaves = append(fc.members, state.Member{ID: testWorker, Voter: true}), 3
	if err := remove("node2", false); err != nil {
		t.Fatal(err)
	}
	removed := fc.store.View().Cluster().RemovedNodes
	if fc.store.View().Node(testWorker) != nil || len(removed) != 1 ||
		!removed[testWorker].Equal(n.CertExpiry.Add(7*24*time.Hour)) {
		t.Errorf("after removal: banned %v", removed)
	}
}

// The role changes with the spec. A demotion is rejected if the swarm would lose its last manager or its majority.
func TestRoles(t *testing.T) {
	fc, c := startManager(t)
	become := func(name string, role swarm.NodeRole) error {
		t.Helper()
		n, _, err := c.NodeInspectWithRaw(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		n.Spec.Role = role
		return c.NodeUpdate(t.Context(), n.ID, n.Version, n.Spec)
	}
	started := fc.store.View().Node(testWorker)
	absent := started.Clone()
	absent.Status.State, absent.Issuer = swarm.NodeStateUnknown, ""
	fc.change(t, absent)
	wantError(t, become("node2", swarm.NodeRoleManager), cerrdefs.IsInvalidArgument, "has joined and never started")
	back := fc.store.View().Node(testWorker).Clone()
	back.Status, back.Issuer = started.Status, started.Issuer
	fc.change(t, back)
	const lastManager = "attempting to demote the last manager of the swarm"
	const noQuorum = "this would result in a loss of quorum"
	wantError(t, become("node1", swarm.NodeRoleWorker), cerrdefs.IsInvalidArgument, lastManager)
	if err := become("node2", swarm.NodeRoleManager); err != nil {
		t.Fatal(err)
	}
	if n := fc.store.View().Node(testWorker); n.Spec.Role != swarm.NodeRoleManager || n.Role != swarm.NodeRoleWorker {
		t.Errorf("promoted: wants %s, is %s; the leader's part is to make it so", n.Spec.Role, n.Role)
	}
	// It is not in raft yet: without node1 there would be no manager.
	wantError(t, become("node1", swarm.NodeRoleWorker), cerrdefs.IsInvalidArgument, noQuorum)
	fc.members = append(fc.members, state.Member{ID: testWorker, Addr: "192.0.2.2:2377", Voter: true})
	down := fc.store.View().Node(testWorker).Clone()
	down.Status.State = swarm.NodeStateDown
	fc.change(t, down)
	wantError(t, become("node1", swarm.NodeRoleWorker), cerrdefs.IsInvalidArgument, noQuorum)
	up := fc.store.View().Node(testWorker).Clone()
	up.Status.State = swarm.NodeStateReady
	fc.change(t, up)
	// Of two demotions at the same time, the one of node2 is committed first.
	fc.before = func() {
		if err := become("node2", swarm.NodeRoleWorker); err != nil {
			t.Errorf("the first of two demotions: %v", err)
		}
	}
	wantError(t, become("node1", swarm.NodeRoleWorker), cerrdefs.IsInvalidArgument, lastManager)
}

func TestSwarmUpdate(t *testing.T) {
	fc, c := startManager(t)
	s, err := c.SwarmInspect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if s.ID != "swarmid" || s.JoinTokens.Worker != "SWMTKN-1-w" || s.DefaultAddrPool[0] != "10.0.0.0/8" ||
		s.SubnetSize != 24 {
		t.Errorf("inspect: %+v", s)
	}
	two := int64(2)
	s.Spec.Orchestration.TaskHistoryRetentionLimit = &two
	s.Spec.CAConfig.NodeCertExpiry = 48 * time.Hour
	three := uint64(3)
	s.Spec.Raft.SnapshotInterval, s.Spec.Raft.KeepOldSnapshots = 500, &three
	if err := c.SwarmUpdate(t.Context(), s.Version, s.Spec, swarm.UpdateFlags{RotateWorkerToken: true}); err != nil {
		t.Fatal(err)
	}
	got := fc.store.View().Cluster()
	if got.JoinTokens.Worker != "SWMTKN-1-new" || got.JoinTokens.Manager != "SWMTKN-1-m" ||
		*got.Spec.Orchestration.TaskHistoryRetentionLimit != 2 ||
		got.Spec.CAConfig.NodeCertExpiry != 48*time.Hour ||
		got.Spec.Raft.SnapshotInterval != 500 || *got.Spec.Raft.KeepOldSnapshots != 3 {
		t.Errorf("after update: %+v", got)
	}
	wantError(t, c.SwarmUpdate(t.Context(), s.Version, s.Spec, swarm.UpdateFlags{}), cerrdefs.IsInternal,
		"update out of sequence")
	s, _ = c.SwarmInspect(t.Context())
	for _, tt := range []struct {
		edit func(*swarm.Spec)
		is   func(error) bool
		text string
	}{
		{func(s *swarm.Spec) { s.Name = "other" }, cerrdefs.IsInvalidArgument, `must be named "default"`},
		{func(s *swarm.Spec) { s.Raft.ElectionTick = 20 }, cerrdefs.IsNotImplemented, "--election-timeout"},
		{func(s *swarm.Spec) { s.Raft.HeartbeatTick = 5 }, cerrdefs.IsNotImplemented, "--election-timeout"},
		{func(s *swarm.Spec) { s.CAConfig.SigningCAKey = "key" }, cerrdefs.IsInvalidArgument,
			"the signing CA cert must also be provided"},
		{func(s *swarm.Spec) { s.CAConfig.NodeCertExpiry = time.Minute }, cerrdefs.IsInvalidArgument,
			"minimum certificate expiry"},
	} {
		sp := s.Spec
		tt.edit(&sp)
		wantError(t, c.SwarmUpdate(t.Context(), s.Version, sp, swarm.UpdateFlags{}), tt.is, tt.text)
	}
}

func TestSwarmMembership(t *testing.T) {
	fc := newFakeCluster(t)
	l := managerNode(fc)
	_, c := start(t, Config{Node: l})
	_, err := c.SwarmInit(t.Context(), swarm.InitRequest{})
	wantError(t, err, cerrdefs.IsUnavailable, "already part of a swarm")
	wantError(t, c.SwarmLeave(t.Context(), false), cerrdefs.IsUnavailable,
		"Removing the last manager erases all current state of the swarm")
	if l.left.Load() {
		t.Fatal("left without force")
	}
	if err := c.SwarmLeave(t.Context(), true); err != nil || !l.left.Load() {
		t.Errorf("leave by force: %v", err)
	}
	fc.members = append(fc.members, state.Member{ID: testWorker, Addr: "192.0.2.2:2377", Voter: true})
	wantError(t, c.SwarmLeave(t.Context(), false), cerrdefs.IsUnavailable, "leaves 1 managers out of 2")
	info, err := c.Info(t.Context())
	if err != nil || len(info.Swarm.Warnings) != 1 ||
		!strings.Contains(strings.Join(info.Warnings, ""), "two-manager") {
		t.Errorf("warnings of two managers: %v %v", info.Warnings, err)
	}

	l.left.Store(false)
	if code, _, text := raw(t, socketOf(c), "POST", "/meshswarm/down", ""); code != 204 || !l.left.Load() {
		t.Errorf("down: %d %s", code, text)
	}

	_, c = start(t, Config{Node: &fakeNode{status: control.Status{State: swarm.LocalNodeStateInactive}}})
	wantError(t, c.SwarmLeave(t.Context(), true), cerrdefs.IsUnavailable, "not part of a swarm")
	if id, err := c.SwarmInit(t.Context(), swarm.InitRequest{}); err != nil || id != "newnode" {
		t.Errorf("init: %q, %v", id, err)
	}
	wantError(t, c.SwarmJoin(t.Context(), swarm.JoinRequest{JoinToken: "t"}), cerrdefs.IsInvalidArgument, "RemoteAddr")
	if err := c.SwarmJoin(t.Context(), swarm.JoinRequest{JoinToken: "t",
		RemoteAddrs: []string{"192.0.2.1:2377"}}); err != nil {
		t.Errorf("join: %v", err)
	}
}

func TestNoManager(t *testing.T) {
	const ( // Docker's own texts
		notInSwarm = `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect ` +
			`this node to swarm and try again.`
		worker = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. " +
			"Please run this command on a manager node or promote the current node to a manager."
		locked = `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm ` +
			`unlock" to unlock it.`
	)
	t.Parallel()
	for _, tt := range []struct {
		name   string
		status control.Status
		text   string
		header string
	}{
		{"inactive", control.Status{State: swarm.LocalNodeStateInactive}, notInSwarm, "inactive"},
		{"worker", control.Status{State: swarm.LocalNodeStateActive, NodeID: "n"}, worker, "active/worker"},
		{"manager starting", control.Status{State: swarm.LocalNodeStatePending, NodeID: "n", Manager: true},
			control.TextPreparing, "pending"},
		{"manager alone", control.Status{State: swarm.LocalNodeStateActive, NodeID: "n", Manager: true},
			control.TextPreparing, "active/manager"},
		{"locked", control.Status{State: swarm.LocalNodeStateLocked, NodeID: "n"}, locked, "locked"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, c := start(t, Config{Node: &fakeNode{status: tt.status}})
			var requests sync.WaitGroup // a manager waits some seconds before it gives up
			for _, path := range []string{
				"/services", "/nodes", "/tasks", "/secrets", "/configs", "/swarm", "/v1.41/services/x",
				"/swarm/unlockkey", "/secrets/x",
			} {
				requests.Go(func() {
					code, _, text := raw(t, socketOf(c), "GET", path, "")
					if code != 503 || !strings.Contains(text, strings.ReplaceAll(tt.text, `"`, `\"`)) {
						t.Errorf("%s: %d %s", path, code, text)
					}
				})
			}
			requests.Wait()
			_, h, _ := raw(t, socketOf(c), "GET", "/_ping", "")
			if h.Get("Swarm") != tt.header {
				t.Errorf("Swarm header %q, want %q", h.Get("Swarm"), tt.header)
			}
			info, err := c.Info(t.Context())
			if err != nil || info.Swarm.LocalNodeState != tt.status.State || info.Swarm.ControlAvailable {
				t.Errorf("info: %+v, %v", info.Swarm, err)
			}
			alone := tt.status.State == swarm.LocalNodeStateActive && tt.status.Manager
			if alone != (info.Swarm.Error != "") {
				t.Errorf("info says %q", info.Swarm.Error)
			}
		})
	}
}

// Another process on the machine can read what the node's process knows about the machine.
func TestMachine(t *testing.T) {
	_, c := start(t, Config{
		DataDir: "/data",
		Node:    &fakeNode{status: control.Status{NoLeader: true, PortErrors: map[string]string{"80/tcp": "taken"}}},
	})
	code, _, text := raw(t, socketOf(c), "GET", "/meshswarm/machine", "")
	for _, want := range []string{
		`"DataDir":"/data"`, `"OpenFiles":`, `"NoLeader":true`, `"PortErrors":{"80/tcp":"taken"}`,
	} {
		if code != 200 || !strings.Contains(text, want) {
			t.Errorf("%d %s, without %s", code, text, want)
		}
	}
}

// The status of a node that gets no tasks because of its failures says so. The node's own message comes first.
func TestHeldNodes(t *testing.T) {
	cluster := newFakeCluster(t)
	away := cluster.store.View().Node(testWorker).Clone()
	held := cluster.store.View().Node(testNode).Clone()
	now := time.Now()
	held.Downs = []time.Time{now, now, now}
	away.Downs, away.Status.Message = held.Downs, "its engine is away"
	cluster.change(t, away)
	cluster.change(t, held)
	_, c := start(t, Config{Node: managerNode(cluster), Now: func() time.Time { return now }})
	nodes, err := c.NodeList(t.Context(), swarm.NodeListOptions{})
	if err != nil || len(nodes) != 2 {
		t.Fatalf("%+v, %v", nodes, err)
	}
	for _, n := range nodes {
		want := map[string]string{testNode: sched.Held(held, now), testWorker: "its engine is away"}[n.ID]
		if n.Status.Message != want || want == "" {
			t.Errorf("%s says %q, not %q", n.ID, n.Status.Message, want)
		}
	}
}

func TestNodeUpdateRefused(t *testing.T) {
	_, c := startManager(t)
	good := swarm.NodeSpec{
		Role:         swarm.NodeRoleWorker,
		Availability: swarm.NodeAvailabilityPause,
		Labels:       map[string]string{"disk": ""},
	}
	n, _, err := c.NodeInspectWithRaw(t.Context(), "node2")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name string
		edit func(*swarm.NodeSpec)
		is   func(error) bool
		text string
	}{
		{"no role", func(s *swarm.NodeSpec) { s.Role = "" }, cerrdefs.IsInvalidArgument, `invalid Role: ""`},
		{"no availability", func(s *swarm.NodeSpec) { s.Availability = "" }, cerrdefs.IsInvalidArgument,
			`invalid Availability: ""`},
		{"unknown availability", func(s *swarm.NodeSpec) { s.Availability = "asleep" }, cerrdefs.IsInvalidArgument,
			`invalid Availability: "asleep"`},
		{"empty label", func(s *swarm.NodeSpec) { s.Labels = map[string]string{"": "x"} }, cerrdefs.IsInvalidArgument,
			`invalid node label ""`},
		{"label with a space", func(s *swarm.NodeSpec) { s.Labels = map[string]string{"a b": "x"} },
			cerrdefs.IsInvalidArgument, `invalid node label "a b"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := good
			tt.edit(&s)
			wantError(t, c.NodeUpdate(t.Context(), n.ID, n.Version, s), tt.is, tt.text)
		})
	}
	wantError(t, c.NodeUpdate(t.Context(), "nobody", n.Version, good), cerrdefs.IsNotFound, "node nobody not found")
	good.Role, good.Availability = "Worker", "PAUSE" // as in Docker, which stores them in lower case
	if err := c.NodeUpdate(t.Context(), n.ID, n.Version, good); err != nil {
		t.Fatal(err)
	}
	if n, _, err := c.NodeInspectWithRaw(t.Context(), "node2"); err != nil ||
		n.Spec.Availability != swarm.NodeAvailabilityPause {
		t.Errorf("after a good update: %+v, %v", n.Spec, err)
	}
}

// A node that can start no container is ready while it is drained, and the scheduler never takes it for that.
func TestNodeWithoutTasks(t *testing.T) {
	fc, c := startManager(t)
	stored := fc.store.View().Node(testWorker).Clone()
	stored.Status = swarm.NodeStatus{State: swarm.NodeStateDisconnected, Message: state.NoStart + ": noexec"}
	fc.change(t, stored)
	for availability, want := range map[swarm.NodeAvailability]swarm.NodeState{
		swarm.NodeAvailabilityDrain: swarm.NodeStateReady, swarm.NodeAvailabilityActive: swarm.NodeStateDisconnected,
	} {
		stored = fc.store.View().Node(testWorker).Clone()
		stored.Spec.Availability = availability
		fc.change(t, stored)
		n, _, err := c.NodeInspectWithRaw(t.Context(), testWorker)
		if err != nil || n.Status.State != want || n.Status.Message != stored.Status.Message {
			t.Errorf("%s: %+v, %v", availability, n.Status, err)
		}
	}
}
