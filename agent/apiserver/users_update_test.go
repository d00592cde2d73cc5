package apiserver

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// updateUser changes the user ci.
func updateUser(t *testing.T, c *client.Client, u api.AccessUpdate) {
	t.Helper()
	if _, err := api.New(c).UpdateUser(t.Context(), "ci", u); err != nil {
		t.Fatal(err)
	}
}

func adding(entries ...string) api.ListUpdate { return api.ListUpdate{Add: entries} }

func TestRenewalOutlivesTheCertificate(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	var behind atomic.Int64
	behind.Store(int64(3 * time.Hour)) // the certificates, which last an hour, have expired by TLS's clock
	_, c := start(t, Config{Node: n, Now: func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }})
	ci := addUser(t, socketOf(c), n, deployerOf("shop"))
	addUser(t, socketOf(c), n, access.Rights{Name: "ada", Role: access.Admin})
	behind.Store(0)
	ci.want(t, "GET /_ping", 403, "has expired")
	updateUser(t, c, api.AccessUpdate{Validity: new(time.Hour)})
	ci.want(t, "GET /_ping", 200, "OK")
	if err := api.New(c).RemoveUser(t.Context(), "ci"); err != nil {
		t.Fatal(err)
	}
	ci.want(t, "GET /_ping", 0, "")
}

func TestLostRightsEndStreams(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	_, c := start(t, Config{Node: n, Engine: startEngine(t, endlessEngine())})
	stream := addUser(t, socketOf(c), n, access.Rights{Name: "ci", Role: access.Viewer, Logs: true}).
		connection(t, "/events")
	updateUser(t, c, api.AccessUpdate{Logs: new(false)})
	wantClosed(t, "the stream", stream)

	with := func(stacks string) *state.Access {
		return &state.Access{Users: []state.User{{Scope: &state.Scope{Stacks: strings.Fields(stacks)}}}}
	}
	for stacks, want := range map[string]bool{"a b-* c": false, "a* b-*": false, "b-*": true, "a b-1": true} {
		if got := hasLostRights(with("a b-*"), with(stacks), ""); got != want {
			t.Errorf("from a and b-* to %s: lost rights is %t", stacks, got)
		}
	}
}

func TestUserUpdatesRefused(t *testing.T) {
	_, n, c := startVolumes(t)
	addUser(t, socketOf(c), n, deployerOf("shop"))
	addUser(t, socketOf(c), n, access.Rights{Name: "ada", Role: access.Admin})
	create(t, c, stackSpec("bank", "agent", mountAt("bind", "/etc")))
	before, _ := api.New(c).Users(t.Context())
	for _, tt := range []struct {
		user   string
		update api.AccessUpdate
		want   string
	}{
		{"bob", api.AccessUpdate{}, "bob has no access"},
		{"ada", api.AccessUpdate{Stacks: adding("shop")}, "only a deployer is limited"},
		{"ci", api.AccessUpdate{Exec: new(false)}, "are for viewers"},
		{"ci", api.AccessUpdate{Validity: new(time.Duration(0))}, "from a minute to ten years"},
		{"ci", api.AccessUpdate{Stacks: api.ListUpdate{Remove: []string{"shop"}}}, "needs a stack"},
		{"ci", api.AccessUpdate{Domains: api.ListUpdate{Remove: []string{"a.test"}}}, `has no domain "a.test"`},
		{"ci", api.AccessUpdate{Domains: adding("a.test/path")}, "invalid domain"},
		{"ci", api.AccessUpdate{Constraints: adding("node.labels.a")}, "=="},
		{"ci", api.AccessUpdate{Memory: new(int64(512))}, "with a unit"},
		{"ci", api.AccessUpdate{Stacks: adding("bank")}, "could reach beyond"},
	} {
		_, err := api.New(c).UpdateUser(t.Context(), tt.user, tt.update)
		wantText(t, err, tt.want)
	}
	if after, _ := api.New(c).Users(t.Context()); !state.SameJSON(before, after) {
		t.Errorf("refused updates have led to %+v", after)
	}
	updateUser(t, c, api.AccessUpdate{Stacks: adding("bank"), Force: true})
	updateUser(t, c, api.AccessUpdate{Domains: adding("a.test")}) // what was accepted once needs no force
}

// TestConfinementHoldsOnEachRoute: tasks follow revisions, and no request creates one without the limits.
func TestConfinementHoldsOnEachRoute(t *testing.T) {
	fc, n, c := startVolumes(t)
	const constraint, limit = "node.hostname==node1", 64 << 20
	greedy := func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==worker"}}
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{
			Limits: &swarm.Limit{MemoryBytes: 1 << 30}, Reservations: &swarm.Resources{MemoryBytes: 1 << 30},
		}
		s.Labels[state.LabelSwap] = "-1"
	}
	asJob := withMode(swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}})
	web, job := create(t, c, stackSpec("shop", "web")), create(t, c, stackSpec("shop", "job", asJob))
	other := create(t, c, stackSpec("bank", "web"))
	addTask(t, fc.fakeCluster, web, "task", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	ci := addUser(t, socketOf(c), n, deployerOf("shop"))

	limits := api.AccessUpdate{Constraints: adding(constraint), Memory: new(int64(limit))}
	_, err := api.New(c).UpdateUser(t.Context(), "ci", limits)
	wantText(t, err, "would replace the tasks of shop_web.")
	limits.Force = true
	updateUser(t, c, limits)
	if again := fc.store.View().Service(job).JobStatus.JobIteration.Index; again != 0 {
		t.Error("the limits have run the job again")
	}

	text := func(s swarm.ServiceSpec) string {
		encoded, _ := json.Marshal(s)
		return string(encoded)
	}
	version := func() uint64 { return fc.store.View().Service(web).Version.Index }
	send := func(request, body, want string) {
		t.Helper()
		if code, answer := ci.do(t, request, body); code/100 != 2 || !strings.Contains(answer, want) {
			t.Fatalf("%s: %d %s", request, code, answer)
		}
	}
	update, plain := "POST /services/shop_web/update?version=%d", text(stackSpec("shop", "web"))
	send("POST /services/create", text(stackSpec("shop", "new", greedy)), "gets less than its memory limit of 1GiB")
	send("POST /services/create", text(stackSpec("shop", "job2", asJob)), "")
	send(fmt.Sprintf(update, version()), text(stackSpec("shop", "web", greedy)), "reserves no memory")
	send(fmt.Sprintf(update+"&rollback=previous", version()), plain, "")
	send(fmt.Sprintf(update, version()), text(stackSpec("shop", "web", greedy)), "")
	send("POST /meshswarm/services/shop_web/command", `{"command":["sh"]}`, "TaskID")
	hooked := stackSpec("shop", "hooked", addLabel(state.LabelPreStart, `[{"command":["true"]}]`))
	send("POST /meshswarm/stacks/shop/submit",
		`{"Listed":[{"Name":"shop_hooked"}],"Services":[{"Spec":`+text(hooked)+`}]}`, "")
	polltest.Until(t, "the deploy", func() bool { return fc.store.View().ServiceByName("shop_hooked") != nil })
	create(t, c, stackSpec("shop", "of_admin", greedy))

	v := fc.store.View()
	revisions := []*state.Revision{v.ServiceByName("shop_hooked").HookRevision(0)}
	for _, s := range v.Services() {
		for _, r := range v.Revisions(s.ID) {
			isFromBefore := r.SpecVersion == 1 && (s.ID == web || s.ID == job)
			if s.ID != other && !isFromBefore {
				revisions = append(revisions, r)
			}
		}
	}
	if len(revisions) != 11 {
		t.Errorf("%d revisions", len(revisions))
	}
	for _, r := range revisions {
		resources := r.Spec.Resources
		reserves := resources.Reservations != nil && resources.Reservations.MemoryBytes > 0
		isLimited := resources.Limits.MemoryBytes == limit && r.Spec.ContainerSpec.Labels[state.LabelSwap] == ""
		if !slices.Contains(r.Spec.Placement.Constraints, constraint) || !isLimited || reserves {
			t.Errorf("%s, version %d: %+v", v.Service(r.ServiceID).Spec.Name, r.SpecVersion, r.Spec)
		}
	}
	if s := v.Service(other); s.SpecVersion != 1 || s.Confinement.Memory != 0 {
		t.Errorf("the service of another stack has changed: %+v", s)
	}
	if shown := inspect(t, c, "shop_new").Spec.TaskTemplate; len(shown.Placement.Constraints) != 1 {
		t.Errorf("the spec differs from the files, so each deploy would change it: %+v", shown.Placement)
	}

	limits = api.AccessUpdate{Constraints: api.ListUpdate{Remove: []string{"node.hostname == node1"}}}
	limits.Force = true
	updateUser(t, c, limits)
	if left := fc.store.View().Service(web).Confinement; len(left.Constraints) > 0 || left.Memory != limit {
		t.Errorf("after the removal of the constraint: %+v", left)
	}
}

// A deployer learns of the end of its own access, and of the disks that its tasks use.
func TestDeployerSeesItsRisks(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	if _, code, text := askForAccess(t, socketOf(sw.admin), access.Request{
		Name: "ada", Role: access.Admin,
	}); code != 201 {
		t.Fatal(code, text)
	}
	stats := func() (s api.Stats) {
		_, text := sw.ci.do(t, "GET /meshswarm/stats", "")
		if err := json.Unmarshal([]byte(text), &s); err != nil || strings.Contains(text, hidden) {
			t.Fatal(err, text)
		}
		return s
	}
	if got := stats(); len(got.ExpiringUsers) != 1 || got.ExpiringUsers[0].Name != "ci" || got.Nodes[0].Disks != nil {
		t.Errorf("without a task on node1: %+v", got)
	}
	addTask(t, sw.leader, sw.leader.store.View().ServiceByName("shop_web").ID, "second", 2, swarm.TaskStateRunning,
		swarm.TaskStateRunning, func(task *state.Task) { task.NodeID = testNode })
	if got := stats(); len(got.Nodes[0].Disks) != 1 {
		t.Errorf("with a task on node1: %+v", got)
	}
}
