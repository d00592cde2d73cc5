package server

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// until reads deltas until one has all of these texts, and returns it.
func until(t *testing.T, stream *json.Decoder, texts ...string) (delta snapshot) {
	t.Helper()
	for {
		var raw json.RawMessage
		if err := stream.Decode(&raw); err != nil {
			t.Fatalf("no message has %q: %v", texts, err)
		}
		all := true
		for _, text := range texts {
			all = all && strings.Contains(string(raw), text)
		}
		if all {
			_ = json.Unmarshal(raw, &delta)
			return delta
		}
	}
}

func (v *visitor) stream() *json.Decoder { return json.NewDecoder(v.do("GET", "/api/stream", "").Body) }

func TestStreamSendsChanges(t *testing.T) {
	m := newManager(t, "one")
	tasks := make([]swarm.Task, 100)
	for i := range tasks {
		tasks[i].ID = fmt.Sprint("task", i)
	}
	m.set("/tasks", tasks)
	m.set("/secrets", http.StatusForbidden)
	v := start(t, m)
	stream := v.stream()
	first := until(t, stream, `"live"`)
	if len(first["tasks"]) != len(tasks) || first["unread"]["secrets"] == nil ||
		!strings.Contains(string(first["stats"][""]), `"Error":"404 Not Found"`) ||
		!strings.Contains(string(first["rights"][""]), `"admin"`) {
		t.Errorf("the first message is %s", encode(first))
	}
	died := swarm.Task{ID: "task1", Status: swarm.TaskStatus{Err: "sandbox died"}}
	died.Labels = reason.Labeled(nil, reason.Public(died.Status.Err))
	changed := append([]swarm.Task{died}, tasks[2:]...)
	m.set("/tasks", changed)
	delta := until(t, stream, "sandbox died")
	if len(delta) != 1 || len(delta["tasks"]) != 2 || string(delta["tasks"]["task0"]) != "null" {
		t.Errorf("one task has changed and one is gone, but the message is %s", encode(delta))
	}
	if late := until(t, v.stream(), `"live"`); len(late["tasks"]) != len(changed) {
		t.Errorf("a second page gets %d tasks", len(late["tasks"]))
	}
}

// The page learns which buttons a role gets, and which objects a deployer only borrows.
func TestRights(t *testing.T) {
	for role, tt := range map[string]struct {
		scope   *state.Scope
		actions string
	}{
		api.RoleViewer: {},
		api.RoleDeployer: {&state.Scope{Stacks: []string{"shop-*"}}, "config.remove network.remove secret.remove " +
			"service.remove service.restart service.rollback service.run service.scale service.update stack.deploy " +
			"stack.remove stack.rollback stack.start stack.stop stack.undo-plan"},
	} {
		t.Run(role, func(t *testing.T) {
			m := newManager(t, "one")
			m.set("/meshswarm/access/self", api.Rights{Name: "ci", Role: role, Scope: tt.scope})
			own := swarm.Secret{ID: "own"}
			own.Spec.Labels = map[string]string{stackLabel: "shop-1"}
			m.set("/secrets", []swarm.Secret{own, {ID: "other"}})
			first := until(t, start(t, m).stream(), `"live"`)
			var got rights
			if err := json.Unmarshal(first["rights"][""], &got); err != nil {
				t.Fatal(err)
			}
			if actions := strings.Join(got.Actions, " "); actions != tt.actions {
				t.Errorf("the actions are %s", actions)
			}
			isForeign := func(id string) bool { return strings.Contains(string(first["secrets"][id]), "Foreign") }
			if isForeign("own") || isForeign("other") != (tt.scope != nil) {
				t.Errorf("the secrets are %s", encode(first["secrets"]))
			}
		})
	}
	if got := allowedActions(api.RoleAdmin); len(got) != len(commandLines)+1 {
		t.Errorf("an admin gets only %v", got)
	}
}

// TestUnchangedStoreIsNotListed counts requests while the reader's clock stands still.
func TestUnchangedStoreIsNotListed(t *testing.T) {
	m := newManager(t, "one")
	v := start(t, m)
	manager := v.server.watcher.manager()
	r := &reader{own: ownClient(echoCommands{}, manager), manager: manager}
	for i, step := range []struct {
		index string
		lists int
	}{{"7", 1}, {"7", 1}, {"8", 2}, {"", 3}, {"", 4}} {
		m.set("index", step.index)
		r.listed = time.Now().Add(time.Hour)
		if _, _, err := r.read(t.Context()); err != nil {
			t.Fatal(err)
		}
		// The server's own watcher adds none, because no page is open.
		if got := m.times("/tasks"); got != step.lists {
			t.Errorf("reading %d: %d lists, want %d", i, got, step.lists)
		}
	}
}

func TestAnotherManager(t *testing.T) {
	one, worker, two := newManager(t, "one"), newManager(t, "worker"), newManager(t, "two")
	worker.set("/info", struct{}{})
	two.set("/meshswarm/access/self", api.Rights{Name: "ann", Role: "viewer"})
	v := start(t, one, worker, two)
	stream := v.stream()
	until(t, stream, `"live"`, `"one"`)

	two.set("/info", http.StatusInternalServerError)
	one.Close()
	until(t, stream, `"lost"`)
	two.set("/info", json.RawMessage(`{"Name":"two","Swarm":{"ControlAvailable":true}}`))
	until(t, stream, `"viewer"`)
	until(t, v.stream(), `"live"`, `"two"`)

	two.set("/info", http.StatusForbidden)
	two.set("/tasks", http.StatusForbidden)
	until(t, stream, `"refused"`)
}

// A manager without a leader lists nothing. That is no lost connection, also while the others are tried in vain.
func TestNoLeader(t *testing.T) {
	for name, unavailable := range map[string][]string{
		"at its socket": {"/meshswarm/index", "/tasks"},
		"for users":     {"/meshswarm/index", "/tasks", "/info"},
	} {
		t.Run(name, func(t *testing.T) {
			m, broken := newManager(t, "machine"), newManager(t, "broken")
			m.set("/meshswarm/machine", map[string]string{"Hostname": "node1"})
			broken.set("/info", http.StatusInternalServerError)
			before := maps.Clone(m.answers)
			for _, path := range unavailable {
				m.set(path, http.StatusServiceUnavailable)
			}
			stream := start(t, m, broken).stream()
			until(t, stream, `"leaderless"`)
			for deadline := time.Now().Add(time.Minute); broken.times("/info") < 2 && time.Now().Before(deadline); {
				time.Sleep(time.Millisecond)
			}
			for _, path := range slices.Backward(unavailable[1:]) {
				m.set(path, before[path])
			}
			m.set(unavailable[0], before[unavailable[0]])
			for {
				l := string(until(t, stream, `"link"`)["link"][""])
				if strings.Contains(l, `"live","Manager":"node1"`) {
					break
				} else if !strings.Contains(l, leaderless) {
					t.Fatal(l)
				}
			}
		})
	}
}

// TestPageGetsNoValues: what users keep in variables, arguments, labels and configs does not reach an admin's browser,
// and neither does what errors quote. Objects without any field have rows too.
func TestPageGetsNoValues(t *testing.T) {
	const hidden = "HIDDEN"
	failure := reason.Sprintf("post_start failed: %s", reason.Private("sh: exit code 3: "+hidden))
	words, labels := []string{hidden}, map[string]string{state.LabelPreStart: hidden, "team": hidden}
	task := swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Image: "web", Env: words, Args: words, Command: words},
		Placement:     &swarm.Placement{Constraints: words},
	}
	named := swarm.Annotations{Labels: labels}
	spec := swarm.ServiceSpec{Annotations: named, TaskTemplate: task}
	m := newManager(t, "one")
	m.set("/nodes", []swarm.Node{{}, {ID: "n", Spec: swarm.NodeSpec{Annotations: named}}})
	m.set("/services", []swarm.Service{
		{}, {ID: "a", Spec: spec, PreviousSpec: &spec, ServiceStatus: &swarm.ServiceStatus{DesiredTasks: 1}},
	})
	m.set("/tasks", []swarm.Task{
		{}, {
			ID: "b", ServiceID: "a", Spec: task, Labels: reason.Labeled(nil, failure),
			Status: swarm.TaskStatus{State: swarm.TaskStateFailed, Err: failure.String()},
		},
	})
	m.set("/configs", []swarm.Config{{Spec: swarm.ConfigSpec{Annotations: named, Data: []byte(hidden)}}})
	set := &state.VolumeSet{ID: "set", Users: []state.VolumeUser{{Before: hidden}}}
	m.set(api.RouteStats.Path, api.Stats{VolumeSets: []*state.VolumeSet{set}})
	m.set(api.RouteVolumes.Path, map[string]any{"Volumes": []any{map[string]any{"Set": set, "Options": labels}}})
	v := start(t, m)
	volumes, _ := io.ReadAll(v.do("GET", "/api/lookup/volumes", "").Body)
	tables := until(t, v.stream(), `"live"`, `"PreviousImage":"web"`, "tasks: post_start failed: exit code 3")
	text := string(encode(tables)) + string(volumes)
	if strings.Contains(text, hidden) || strings.Contains(text, "SElEREVO") || strings.Count(text, `"set"`) != 2 {
		t.Error(text)
	}
}

// TestTimeline: an event that two managers report is there once, and the oldest ones go.
func TestTimeline(t *testing.T) {
	var past timeline
	for range 2 {
		for i := range int64(maxEvents + 5) {
			past.add(events.Message{TimeNano: i * 1e6})
		}
	}
	if len(past.table()) != maxEvents || past.rows[0].Time != 5 {
		t.Errorf("%d events, from %d on", len(past.table()), past.rows[0].Time)
	}
}
