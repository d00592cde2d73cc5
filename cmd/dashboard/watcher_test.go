package dashboard

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/swarm"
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
		!strings.Contains(string(first["stats"][""]), `"Missing":true`) ||
		!strings.Contains(string(first["rights"][""]), `"admin"`) {
		t.Errorf("the first message is %s", encode(first))
	}
	changed := append([]swarm.Task{{ID: "task1", Status: swarm.TaskStatus{Err: "broken"}}}, tasks[2:]...)
	m.set("/tasks", changed)
	delta := until(t, stream, "broken")
	if len(delta) != 1 || len(delta["tasks"]) != 2 || string(delta["tasks"]["task0"]) != "null" {
		t.Errorf("one task has changed and one is gone, but the message is %s", encode(delta))
	}
	if late := until(t, v.stream(), `"live"`); len(late["tasks"]) != len(changed) {
		t.Errorf("a second page gets %d tasks", len(late["tasks"]))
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
	two.set("/meshswarm/access/self", rights{Name: "ann", Role: "viewer"})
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
		"for people":    {"/meshswarm/index", "/tasks", "/info"},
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

// TestRowsHaveNoValues: what users keep in variables, arguments and configs does not reach the browser. Objects without
// any field, as a viewer may get them, have rows too.
func TestRowsHaveNoValues(t *testing.T) {
	hidden := []string{"HIDDEN"}
	task := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
		Image: "web", Env: hidden, Args: hidden, Command: hidden,
	}}
	spec := swarm.ServiceSpec{TaskTemplate: task}
	o := objects{
		nodes:    []swarm.Node{{}},
		services: []swarm.Service{{}, {ID: "a", Spec: spec, PreviousSpec: &spec}},
		tasks:    []swarm.Task{{}, {ID: "b", Spec: task}},
		secrets:  []swarm.Secret{{Spec: swarm.SecretSpec{Data: []byte("HIDDEN")}}},
		configs:  []swarm.Config{{Spec: swarm.ConfigSpec{Data: []byte("HIDDEN")}}},
	}
	text := string(encode(o.tables(nil)))
	if strings.Contains(text, "HIDDEN") || strings.Contains(text, "SElEREVO") || !strings.Contains(text, `"web"`) {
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
