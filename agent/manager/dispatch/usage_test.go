package dispatch

import (
	"maps"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// silentUsage is a UsageSource that announces a change only if the test does.
type silentUsage struct {
	changed chan struct{}

	mu     sync.Mutex
	causes map[string]string
}

func (u *silentUsage) Changed() <-chan struct{} { return u.changed }

func (u *silentUsage) Usage() map[string]string {
	u.mu.Lock()
	defer u.mu.Unlock()

	usage := map[string]string{}
	maps.Copy(usage, u.causes)
	return usage
}

func (u *silentUsage) set(causes map[string]string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.causes = causes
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
