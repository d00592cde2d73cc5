package sched

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

const (
	withSites = " failure=rollback label=" + state.LabelWeb + "="
	guardedBy = ":80,allow=192.0.2.0/24"
)

// startSitesScenario runs commands in a swarm with one node.
func startSitesScenario(t *testing.T, commands ...string) *scenario {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	t.Cleanup(s.close)

	for _, line := range append([]string{"network ingress ingress", "node n1"}, commands...) {
		s.command(strings.Fields(line))
		s.work()
	}
	return s
}

// failUpdates lets the new task of each service fail, and expects their rollbacks.
func (s *scenario) failUpdates(services ...string) {
	s.t.Helper()
	for _, name := range services {
		s.report(s.task(name, 1).ID, swarm.TaskStateFailed, "crashed")
	}
	s.settle()

	for _, name := range services {
		if s.store.View().ServiceByName(name).PreviousSpec != nil {
			s.t.Fatalf("service %s is not rolled back", name)
		}
	}
}

func (s *scenario) wantGuarded(route string) {
	s.t.Helper()
	if r := siteguard.Of(s.store.View()).Routes()[route]; !r.Guards.Any() {
		s.t.Errorf("%s is open", route)
	}
}

// Either service could lose its guard, but not both.
func TestRollbacksOfOnePassKeepGuards(t *testing.T) {
	s := startSitesScenario(t,
		"service web"+withSites+"b.test:80",
		"service api"+withSites+"a.test/api:80",
		"service web image=bad"+withSites+"a.test"+guardedBy,
		"service api image=bad"+withSites+"a.test/api"+guardedBy,
	)

	s.failUpdates("web", "api")
	s.wantGuarded("a.test/api")
}

func TestRollbackBesideARemovalKeepsGuards(t *testing.T) {
	s := startSitesScenario(t,
		"service web"+withSites+"a.test"+guardedBy,
		"service api"+withSites+"a.test/api:80",
		"service api image=bad"+withSites+"a.test/api"+guardedBy,
	)

	s.interfere = func() { // as package control removes a service with sites
		s.interfere = nil
		web, cluster := s.store.View().ServiceByName("web").Clone(), s.store.View().Cluster().Clone()
		web.PendingDelete = true
		s.apply(state.Op{Action: state.Update, Object: web, Expected: web.Modified},
			state.Op{Action: state.Update, Object: cluster, Expected: cluster.Modified})
	}

	s.failUpdates("api")
	s.wantGuarded("a.test/api")
}

func TestTemporaryServiceKeepsGuards(t *testing.T) {
	s := startSitesScenario(t,
		"service web replicas=0 label="+state.LabelTemporary+"=true"+withSites+"a.test"+guardedBy,
		"service api"+withSites+"a.test/api:80",
	)

	s.advance(temporaryLife + time.Minute)
	s.wantGuarded("a.test/api")
}
