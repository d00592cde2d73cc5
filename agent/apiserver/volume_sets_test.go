package apiserver

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

func wantText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%v, want %q", err, text)
	}
}

func TestServiceWithCopies(t *testing.T) {
	fc, c := startManager(t)
	s := spec("db", withMount(mount.Mount{Type: mount.TypeVolume, Source: "pg", Target: "/v"}))
	container := s.TaskTemplate.ContainerSpec
	container.Mounts = append(container.Mounts, mount.Mount{Type: mount.TypeBind, Source: "/etc/db", Target: "/conf"})
	s.Labels = map[string]string{
		state.LabelVolumeCopies: "2", state.LabelVolumeFailover: "30s", state.LabelVolumeOffSite: "store",
	}
	s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	try := func() (swarm.ServiceCreateResponse, error) {
		return c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
	}
	_, err := try()
	wantText(t, err, "there is no secret store")
	secret := swarm.SecretSpec{Name: "store", Data: []byte("hunter2")}
	if _, err := c.SecretCreate(t.Context(), secret); err != nil {
		t.Fatal(err)
	}
	if _, err = try(); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("a secret that describes no store: %v", err)
	}
	delete(s.Labels, state.LabelVolumeOffSite)
	made, err := try()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"bind mount at /conf is not copied", "fewer than three managers", "need 3 nodes", "starts no task",
	} {
		if !strings.Contains(strings.Join(made.Warnings, "\n"), want) {
			t.Errorf("%q lacks %q", made.Warnings, want)
		}
	}
	stored := fc.store.View().ServiceByName("db").Clone()
	stored.Spec.Labels[state.LabelVolumeOffSite] = "store"
	fc.change(t, stored)
	wantText(t, c.SecretRemove(t.Context(), "store"), "in use by the following service: db")
}

func TestMoveAndRestoreRoutes(t *testing.T) {
	fc, c := startManager(t)
	own, ctx := api.New(c), t.Context()
	n := fc.store.View().Node(testWorker).Clone()
	n.Volumes = []state.Volume{{Name: "pg"}}
	fc.change(t, n)
	if _, err := own.MoveVolume(ctx, "none", "node1"); api.StatusOf(err) != 404 {
		t.Errorf("an unknown volume: %v", err)
	}
	wantText(t, own.CancelMove(ctx, "pg"), "is not moving")
	set, err := own.MoveVolume(ctx, "pg", "node1")
	if err != nil || set.Holder != testWorker || set.Change.To != testNode {
		t.Fatalf("%+v, %v", set, err)
	}
	if again, err := own.MoveVolume(ctx, "pg", "node1"); err != nil || again.Change.ID != set.Change.ID {
		t.Errorf("the same request again: %+v, %v", again.Change, err)
	}
	wantText(t, own.RemoveVolume(ctx, "pg", "", true), "is in progress")
	if err := own.CancelMove(ctx, "pg"); err != nil {
		t.Fatal(err)
	}
	if set, err = own.VolumeSet(ctx, "pg"); err != nil || set.Change.Err == "" {
		t.Errorf("after the cancellation: %+v, %v", set.Change, err)
	}

	fc.asked = nil // the volume may have arrived on a node that has not reported it yet
	volumeCall(t, c, "POST", "/prune", url.Values{"filters": {`{"all":["true"]}`}}, "")
	if got := strings.Join(fc.asked, "\n"); !strings.Contains(got, "prune "+testNode+"  all=true keep=[pg]") {
		t.Errorf("prune has asked:\n%s", got)
	}

	stored := fc.store.View().VolumeSetOf("pg").Clone()
	stored.Change, stored.Keepers = nil, []string{testNode}
	stored.Copies = []state.VolumeCopy{{Node: testNode, Snapshot: "s1", Taken: time.Unix(1000, 0).UTC()}}
	fc.change(t, stored)
	_, err = own.FailOver(ctx, "pg", api.Failover{})
	wantText(t, err, "is in use on node node2")
	if err := c.NodeRemove(ctx, testWorker, swarm.NodeRemoveOptions{Force: true}); err != nil {
		t.Fatal(err)
	}
	list, _, _ := volumeCall(t, c, "GET", "", url.Values{}, "")
	if !slices.ContainsFunc(list.Volumes, func(v api.SwarmVolume) bool { return v.Name == "pg" && v.Set != nil }) {
		t.Errorf("a volume that has only snapshots is not listed: %+v", list)
	}
	wantText(t, own.RemoveVolume(ctx, "pg", "", false), "--force deletes them")
	if set, err = own.FailOver(ctx, "pg", api.Failover{}); err != nil || set.Change.Source != testNode {
		t.Fatalf("%+v, %v", set.Change, err)
	}
	stored = fc.store.View().VolumeSetOf("pg").Clone()
	stored.Change = nil
	fc.change(t, stored)
	if err := own.RemoveVolume(ctx, "pg", "", true); err != nil {
		t.Fatal(err)
	}
	if v := fc.store.View(); v.VolumeSetOf("pg") != nil || !slices.Contains(v.VolumeSet(set.ID).Retired, testNode) {
		t.Errorf("after volume rm: %+v", v.VolumeSet(set.ID))
	}
}

// TestMoveAfterCreate: the node reports a new volume a moment after it has answered, and the next request needs that.
func TestMoveAfterCreate(t *testing.T) {
	fc, c := startManager(t)
	own, moved := api.New(c), make(chan error)
	go func() {
		_, err := own.CreateVolume(t.Context(), testWorker, volume.CreateOptions{Name: "pg", Driver: "local"})
		if err == nil {
			_, err = own.MoveVolume(t.Context(), "pg", "node1")
		}
		moved <- err
	}()
	select {
	case err := <-moved:
		t.Fatalf("before the report: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	n := fc.store.View().Node(testWorker).Clone()
	n.Volumes = []state.Volume{{Name: "pg"}}
	fc.change(t, n)
	if err := <-moved; err != nil {
		t.Error(err)
	}
}

// TestViewerVolumeSets: a viewer gets the holder, the copies and their ages, but not a service's command.
func TestViewerVolumeSets(t *testing.T) {
	set := goldentest.Filled[state.VolumeSet]()
	for route, answer := range map[string]any{
		"/meshswarm/stats":   api.Stats{VolumeSets: []*state.VolumeSet{&set}},
		"/meshswarm/volumes": api.VolumeList{Volumes: []api.SwarmVolume{{Set: &set}}},
	} {
		r, _ := http.NewRequest(http.MethodGet, "/", http.NoBody)
		rule, err := access.Admit(access.Rights{Role: access.Viewer}, r, route, "")
		if err != nil {
			t.Fatal(err)
		}
		whole, _ := json.Marshal(answer)
		got, err := rule.Reduce(whole)
		for text, seen := range map[string]bool{
			`"Holder":"Holder"`: true, `"Taken":`: true, `"Size":`: true,
			set.Users[0].Before: false, set.Status.Err: false,
		} {
			if err != nil || strings.Contains(string(got), text) != seen {
				t.Errorf("%s: %s should be seen: %t; got %s, %v", route, text, seen, got, err)
			}
		}
	}
}

// TestTaskNamesFailover: the task that was lost with its node says how old the copy was.
func TestTaskNamesFailover(t *testing.T) {
	fc, c := startManager(t)
	create(t, c, spec("db", withMount(mount.Mount{Type: mount.TypeVolume, Source: "pg", Target: "/v"})))
	service, lost := fc.store.View().ServiceByName("db"), time.Now().Add(time.Hour).UTC()
	task := func(id, node string) state.Op {
		return state.Op{Action: state.Create, Object: &state.Task{
			ID: id, ServiceID: service.ID, SpecVersion: 1, Slot: 1, NodeID: node, RunningAt: lost.Add(-time.Minute),
			DesiredState: swarm.TaskStateShutdown, Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
		}}
	}
	set := &state.VolumeSet{ID: "set", Volumes: []string{"pg"}, Holder: testNode, Last: &state.HolderChange{
		Kind: state.ChangeFailover, From: testWorker, To: testNode, Started: lost, Taken: lost.Add(-42 * time.Second),
	}}
	ops := []state.Op{task("old", testWorker), task("new", testNode), {Action: state.Create, Object: set}}
	if _, err := fc.Propose(t.Context(), state.Batch{Ops: ops, Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]string{"old": "failover: continues from a copy that was 42s old", "new": ""} {
		if got, _, err := c.TaskInspectWithRaw(t.Context(), id); err != nil || got.Status.Err != want {
			t.Errorf("task %s: %q, %v", id, got.Status.Err, err)
		}
	}
}
