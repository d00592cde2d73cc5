package dispatch

import (
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/sleep"
	"github.com/meshswarm/meshswarm/state"
)

// silentUsage is a UsageSource that announces a change only if the test does.
type silentUsage struct {
	changed chan struct{}

	mu     sync.Mutex
	causes map[string]string
	idle   map[string]time.Time
}

func (u *silentUsage) Changed() <-chan struct{} { return u.changed }

func (u *silentUsage) Usage() (map[string]string, map[string]time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()

	usage := map[string]string{}
	maps.Copy(usage, u.causes)
	return usage, maps.Clone(u.idle)
}

func (u *silentUsage) set(causes map[string]string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.causes = causes
}

func (u *silentUsage) setIdle(service string, since time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.causes, u.idle = map[string]string{service: ""}, map[string]time.Time{service: since}
	wakeup.Send(u.changed)
}

func TestUsage(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	service := func(id string, ports ...swarm.PortConfig) *state.Service {
		spec := swarm.ServiceSpec{Name: id}
		return &state.Service{ID: id, Spec: spec, Endpoint: swarm.Endpoint{Ports: ports}}
	}
	applied := func() {
		index := f.store.View().Index()
		polltest.Until(t, "the change is in effect", func() bool { return m.dispatcher.Usage().Applied >= index })
	}
	f.create(service("web", swarm.PortConfig{PublishedPort: 80}), service("private"))
	applied()

	// A use arrives with Applied at the latest. A node wakes only what it routes to.
	n.usage.set(map[string]string{"web": "a\x1b[2J", "private": "b", "unknown": "c"})
	f.addTask("t1", "n1", swarm.TaskStateAssigned)
	applied()
	want := map[string]string{"web": "a [2J", "private": ""}
	if got := m.dispatcher.Usage(); !maps.Equal(got.Causes, want) || !got.Complete {
		t.Errorf("the usage is %+v, want %q", got, want)
	}

	// The next leader gets it at once, and then its end.
	m.stopTerm()
	m.lead()
	polltest.Until(t, "the usage", func() bool { return maps.Equal(m.dispatcher.Usage().Causes, want) })
	n.usage.set(nil)
	n.usage.changed <- struct{}{}
	polltest.Until(t, "no usage", func() bool { return len(m.dispatcher.Usage().Causes) == 0 })

	// A node that is silent, but not down yet, may have clients.
	m.stopTerm()
	n.stop()
	m.lead()
	polltest.Until(t, "the next term", func() bool { return m.dispatcher.Usage().Causes != nil })
	if got := m.dispatcher.Usage(); got.Complete && f.nodeState("n1") == swarm.NodeStateReady {
		t.Errorf("the usage is %+v", got)
	}
}

func TestServiceIsIdleIfItIsOnAllNodes(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.create(&state.Service{ID: "web", Spec: swarm.ServiceSpec{Name: "web"}})
	n1, n2 := f.startNode("n1", m), f.startNode("n2", m)
	early, late := time.Unix(1000, 0), time.Unix(2000, 0)
	awaitIdle := func(what string, want time.Time) {
		polltest.Until(t, what, func() bool { return m.dispatcher.Usage().Idle["web"].Equal(want) })
	}

	n1.usage.setIdle("web", late)
	awaitIdle("it is idle", late)

	n2.usage.set(map[string]string{"web": ""})
	wakeup.Send(n2.usage.changed)
	awaitIdle("another node has a client", time.Time{})

	n2.usage.setIdle("web", early)
	awaitIdle("the last client counts", late)
}

func TestLoadIsBounded(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	f.addTask("own", "n1", swarm.TaskStateAssigned)
	f.addTask("foreign", "n2", swarm.TaskStateAssigned)

	term, err := m.dispatcher.current()
	if err != nil {
		t.Fatal(err)
	}
	term.mu.Lock()
	session := term.sessions["n1"]
	term.mu.Unlock()

	session.setLoad(&sleep.Load{Total: 100, Available: -1, Tasks: map[string]sleep.TaskLoad{
		"own": {Memory: 7, Peak: 1000, Quiet: true}, "foreign": {Memory: 1}, "unknown": {Memory: 1},
	}})

	want := &sleep.Load{Total: 100, Tasks: map[string]sleep.TaskLoad{"own": {Memory: 7, Peak: 100, Quiet: true}}}
	if diff := cmp.Diff(want, m.dispatcher.Usage().Loads["n1"]); diff != "" {
		t.Error(diff)
	}
}
