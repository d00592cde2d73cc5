package apiserver

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

func TestExplain(t *testing.T) {
	_, c := startManager(t)
	id := create(t, c, spec("web"))
	for _, term := range []string{"web", id, id[:8]} {
		code, h, text := raw(t, socketOf(c), http.MethodGet, "/v1.44/meshswarm/services/"+term+"/explain", "")
		if code != 200 || !strings.HasPrefix(text, `{"ServiceID":"`+id+`","Service":"web",`) ||
			!strings.HasPrefix(h.Get("Content-Type"), "application/json") {
			t.Errorf("explain %s: %d %s", term, code, text)
		}
	}
	if code, _, text := raw(t, socketOf(c), http.MethodGet, "/meshswarm/services/nope/explain", ""); code != 404 ||
		!strings.Contains(text, "service nope not found") {
		t.Errorf("explain what is not there: %d %s", code, text)
	}
}

// createUneven creates a service with four replicas, t1 to t4, which all run on the worker.
func createUneven(t *testing.T, fc *fakeCluster, c *client.Client, name string) string {
	t.Helper()
	four := swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: number(4)}}
	id := create(t, c, spec(name, withMode(four)))
	for i, task := range []string{"t1", "t2", "t3", "t4"} {
		addTask(t, fc, id, task, i+1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	}
	return id
}

func TestRebalance(t *testing.T) {
	fc, c := startManager(t)
	id := createUneven(t, fc, c, "web")
	ask := func(service string) (int, string) {
		t.Helper()
		code, _, text := raw(t, socketOf(c), http.MethodPost, "/meshswarm/services/"+service+"/rebalance", "")
		return code, strings.TrimSpace(text)
	}
	before := inspect(t, c, id)
	want := `{"Moves":[{"TaskID":"t4","Slot":4,"From":"` + testWorker + `"},{"TaskID":"t3","Slot":3,"From":"` +
		testWorker + `"}]}`
	if code, text := ask("web"); code != 200 || text != want {
		t.Errorf("rebalance: %d %s, want %s", code, text, want)
	}
	s := fc.store.View().Service(id)
	if s.Rebalance == nil || strings.Join(s.Rebalance.Tasks, " ") != "t4 t3" || s.Rebalance.Requested.IsZero() {
		t.Errorf("stored: %+v", s.Rebalance)
	}
	if s.Version != before.Version {
		t.Errorf("version %d, was %d: nobody changed the spec", s.Version.Index, before.Version.Index)
	}
	if got := listTasks(t, c.TaskList, "service=web,_up-to-date=true"); got != "t1 t2" {
		t.Errorf("up to date while others are to move: %q", got)
	}
	if code, text := ask("web"); code != 409 ||
		!strings.Contains(text, "is being rebalanced already: 2 tasks are to move") {
		t.Errorf("twice: %d %s", code, text)
	}
	// An update ends the rebalancing.
	updateService(t, c, id, swarm.ServiceUpdateOptions{},
		func(s *swarm.ServiceSpec) { s.Labels = map[string]string{"a": "b"} })
	if s := fc.store.View().Service(id); s.Rebalance != nil {
		t.Errorf("after an update: %+v", s.Rebalance)
	}
	for st, text := range map[swarm.UpdateState]string{
		swarm.UpdateStateUpdating: "is being updated", swarm.UpdateStateRollbackStarted: "is being updated",
		swarm.UpdateStatePaused: "is paused (the reason)", swarm.UpdateStateRollbackPaused: "is paused (the reason)",
	} {
		s := fc.store.View().Service(id).Clone()
		s.UpdateStatus = &swarm.UpdateStatus{State: st, Message: "the reason"}
		fc.change(t, s)
		if code, got := ask("web"); code != 409 || !strings.Contains(got, text) {
			t.Errorf("while %s: %d %s", st, code, got)
		}
	}
	s = fc.store.View().Service(id).Clone()
	s.UpdateStatus.State = swarm.UpdateStateCompleted
	fc.change(t, s)
	for _, task := range []string{"t3", "t4"} {
		moved := fc.store.View().Task(task).Clone()
		moved.NodeID = testNode
		fc.change(t, moved)
	}
	if code, text := ask("web"); code != 200 || text != `{"Moves":[]}` || fc.store.View().Service(id).Rebalance != nil {
		t.Errorf("nothing to do: %d %s", code, text)
	}
	updateService(t, c, id, swarm.ServiceUpdateOptions{}, func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
	if code, text := ask("web"); code != 409 || !strings.Contains(text, "an update of the service has not ended") {
		t.Errorf("with tasks of an older spec: %d %s", code, text)
	}
	if code, text := ask("nope"); code != 404 {
		t.Errorf("unknown: %d %s", code, text)
	}
	for name, edit := range map[string]func(*swarm.ServiceSpec){
		"global": globalMode(), "replicated-job": jobMode(nil, nil),
	} {
		create(t, c, spec(name, edit))
		if code, text := ask(name); code != 400 ||
			!strings.Contains(text, "is in "+name+" mode: only replicated services can be rebalanced") {
			t.Errorf("%s: %d %s", name, code, text)
		}
	}
}

// TestOwnRoutesElsewhere: on a worker, and without a leader, the routes respond like Docker's routes.
func TestOwnRoutesElsewhere(t *testing.T) {
	t.Parallel()
	_, worker := start(t, Config{Node: &fakeNode{status: control.Status{State: swarm.LocalNodeStateActive,
		NodeID: "n"}}})
	leaderless := newFakeCluster(t)
	leaderless.setLeader("")
	_, alone := start(t, Config{Node: managerNode(leaderless)})
	for method, path := range map[string]string{
		http.MethodGet: "/meshswarm/services/web/explain", http.MethodPost: "/meshswarm/services/web/rebalance",
	} {
		if code, _, text := raw(t, socketOf(worker), method, path, ""); code != 503 ||
			!strings.Contains(text, "Worker nodes can't be used") {
			t.Errorf("%s on a worker: %d %s", path, code, text)
		}
	}
	if code, _, text := raw(t, socketOf(alone), http.MethodGet, "/meshswarm/services/web/explain", ""); code != 503 ||
		!strings.Contains(text, "does not have a leader") {
		t.Errorf("without a leader: %d %s", code, text)
	}
}

// An option that the built-in engine lacks is refused only if it is new, and no node of the service supports it.
func TestIgnoredOptions(t *testing.T) {
	fc, c := startManager(t)
	toGVisor := func(id string) {
		n := fc.store.View().Node(id).Clone()
		n.Description.Engine.Plugins = state.Runtime{Name: state.GVisor}.Plugins()
		fc.change(t, n)
	}
	toGVisor(testNode)
	s := spec("stored")
	s.TaskTemplate.ContainerSpec.Sysctls = map[string]string{"kernel.shmmax": "1"}
	made, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
	if err != nil || !strings.Contains(fmt.Sprint(made.Warnings), "runs without sysctl kernel.shmmax") {
		t.Fatalf("with Docker on one node: %q, %v", made.Warnings, err)
	}
	toGVisor(testWorker)
	s.Name = "new"
	_, err = c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsInvalidArgument, "does not support sysctl kernel.shmmax")
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}
	made, err = c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
	if err != nil || !strings.Contains(fmt.Sprint(made.Warnings), "runs without sysctl kernel.shmmax") {
		t.Errorf("without replicas: %q, %v", made.Warnings, err)
	}
	update := func(sysctl, rollback string) error {
		s := fc.store.View().ServiceByName("stored").Clone()
		s.Spec.TaskTemplate.ContainerSpec.Sysctls = map[string]string{sysctl: "2"}
		_, err := c.ServiceUpdate(t.Context(), s.ID, s.Version, s.Spec, swarm.ServiceUpdateOptions{Rollback: rollback})
		return err
	}
	wantError(t, update("kernel.sem", ""), cerrdefs.IsInvalidArgument, "does not support sysctl kernel.sem")
	if err := errors.Join(update("kernel.shmmax", ""), update("net.a", ""), update("net.a", "previous")); err != nil {
		t.Errorf("keep the option, remove it, and roll back: %v", err)
	}
}
