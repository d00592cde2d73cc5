package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func TestEvents(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Api-Version", "1.41") })
	mux.HandleFunc("GET /v1.41/events", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w,
			`{"Type":"container","Action":"start","Actor":{"ID":"c0","Attributes":{"meshswarm.sandbox":"t1"}}}`)
		fmt.Fprint(w, `{"Type":"container","Action":"start","Actor":{"ID":"c1","Attributes":{"name":"web"}}}`)
		_ = http.NewResponseController(w).Flush()
		if r.FormValue("until") == "" {
			<-r.Context().Done()
		}
	})
	fc := newFakeCluster(t)
	s, c := start(t, Config{Engine: startEngine(t, mux), Node: managerNode(fc)})
	began := time.Now().Add(-time.Minute)
	polltest.Until(t, "the journal", func() bool { // the buffer only has what happened after it started
		fc.apply(t, state.Op{
			Action: state.Create,
			Object: &state.Secret{
				ID:   state.NewID(),
				Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: state.NewID()}},
			},
		})
		past, _, end := s.eventBuffer.Subscribe()
		defer end()
		return len(past) > 0
	})

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	follow := func(o events.ListOptions) func() string {
		got, errs := c.Events(ctx, o)
		return func() string {
			select {
			case e := <-got:
				return fmt.Sprintf("%s %s %s %v", e.Type, e.Action, e.Actor.ID, e.Actor.Attributes)
			case err := <-errs:
				return fmt.Sprint("error: ", err)
			}
		}
	}
	all, services := follow(events.ListOptions{}), follow(
		events.ListOptions{Filters: filters.NewArgs(filters.Arg("type", "service"), filters.Arg("service", "web"))},
	)
	for _, next := range []func() string{all, services} { // the engine filters its own
		const want = "container start c1 map[name:web]"
		if got := next(); got != want {
			t.Fatalf("%s, not %s", got, want)
		}
	}

	node := fc.store.View().Node(testWorker).Clone()
	node.Spec.Availability = swarm.NodeAvailabilityDrain
	fc.change(t, node)
	two, web := uint64(2), &state.Service{
		ID:   "s1",
		Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}},
	}
	web.Spec.Mode.Replicated = &swarm.ReplicatedService{}
	fc.apply(t, state.Op{Action: state.Create, Object: web})
	web = fc.store.View().Service("s1").Clone()
	web.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &two}
	web.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}
	fc.change(t, web)
	web = fc.store.View().Service("s1").Clone()
	web.SpecVersion++ // internal to the swarm
	fc.change(t, web)
	fc.apply(t, state.Op{Action: state.Delete, Object: web})

	want := []string{
		"node update " + testWorker + " map[availability.new:drain availability.old:active name:node2]",
		"service create s1 map[name:web]", "service update s1 map[name:web replicas.new:2 updatestate.new:updating]",
		"service remove s1 map[name:web]",
	}
	for _, c := range []struct {
		next func() string
		want []string
	}{{all, want}, {services, want[1:]}} {
		var got []string
		for range c.want {
			got = append(got, c.next())
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Error(diff)
		}
	}

	// These are the past events.
	past := follow(events.ListOptions{
		Since:   began.Format(time.RFC3339),
		Until:   time.Now().Add(time.Hour).Format(time.RFC3339Nano),
		Filters: filters.NewArgs(filters.Arg("type", "node")),
	})
	if got := past(); got != want[0] {
		t.Errorf("past: %s", got)
	}
	if got := past() + past(); got != "container start c1 map[name:web]error: EOF" {
		t.Errorf("past: %s", got)
	}
}

// lateManager becomes a manager on request.
type lateManager struct {
	*fakeNode
	ready atomic.Bool
}

func (l *lateManager) Cluster() (control.Cluster, bool) { return l.cluster, l.ready.Load() }

// The first changes on a new manager are events, like all others.
func TestFirstEvents(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/_ping", func(w http.ResponseWriter, r *http.Request) { w.Header().Set("Api-Version", "1.51") })
	mux.HandleFunc("GET /v1.51/events", func(http.ResponseWriter, *http.Request) {})
	l := &lateManager{fakeNode: managerNode(newFakeCluster(t))}
	_, c := start(t, Config{Engine: startEngine(t, mux), Node: l})
	l.ready.Store(true)
	if _, err := c.SecretCreate(t.Context(), swarm.SecretSpec{Name: "first",
		Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	if err := c.SecretRemove(t.Context(), "first"); err != nil {
		t.Fatal(err)
	}
	got, errs := c.Events(t.Context(), events.ListOptions{
		Since:   "0",
		Until:   time.Now().Add(time.Hour).Format(time.RFC3339Nano),
		Filters: filters.NewArgs(filters.Arg("type", "secret")),
	})
	for _, want := range []events.Action{events.ActionCreate, events.ActionRemove} {
		select {
		case e := <-got:
			if e.Action != want || e.Actor.Attributes["name"] != "first" {
				t.Errorf("%+v, not %s", e, want)
			}
		case err := <-errs:
			t.Fatalf("no %s: %v", want, err)
		}
	}
}
