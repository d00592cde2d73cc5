package health

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// TestNoProblemHidesAnother: a notification is sent once for each key. A fork or a paused update stays for days, and
// what breaks meanwhile must still be sent.
func TestNoProblemHidesAnother(t *testing.T) {
	stopped := task(2, swarm.TaskStateShutdown, 1, state.PreStopFailed)
	all := Swarm{
		Nodes: []swarm.Node{node("a", swarm.NodeStateReady, "disk full")},
		Services: []swarm.Service{{
			ID: "s", ServiceStatus: &swarm.ServiceStatus{DesiredTasks: 3},
			UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStatePaused, Message: state.PreStartFailed},
		}},
		Tasks: []swarm.Task{
			task(1, swarm.TaskStateFailed, 1, "exit 1"), stopped, task(3, swarm.TaskStateRunning, 1, "port in use"),
		},
		Stats: api.Stats{
			MetricsError:   "in use",
			Nodes:          []api.NodeStats{{ID: "id1", ClockAhead: 600, NoBoot: true}},
			ClosedWebPorts: []api.ClosedPort{{NodeID: "id1"}},
			LoneImages:     []api.LoneImage{{NodeID: "id1", Image: "a"}, {NodeID: "id1", Image: "b"}},
			Webhooks:       []api.Webhook{{Name: "a", Failure: "404"}, {Name: "b", Failure: "404"}},
			TroubledSites:  []api.Site{{Host: "a.example"}, {Host: "b.example"}},
			VolumeSets: []*state.VolumeSet{{
				ID: "v", Volumes: []string{"data"}, Holder: "id1", Keepers: []string{"b", "c"}, Problem: "stays",
				Policy: state.CopyPolicy{Copies: 3, Every: time.Minute}, Status: state.HolderStatus{Fenced: true},
				Copies: []state.VolumeCopy{{Node: "b", Err: "disk full"}, {Node: "c", Err: "disk full"}},
				Last:   &state.HolderChange{Kind: state.ChangeFailover, Since: now},
				Former: []state.FormerHolder{{Node: "b", Err: "in use"}},
				Forks:  []state.Fork{{Node: "b", Volume: "fork1"}, {Node: "b", Volume: "fork2"}},
			}},
		},
	}
	found, byKey := append(all.Problems(now), NoLeader()), map[string]Problem{}
	for _, p := range found {
		if other, taken := byKey[p.Key()]; taken || p.Severity == Info {
			t.Errorf("this would not be sent: %q", lines([]Problem{p, other}))
		}
		byKey[p.Key()] = p
	}
	if len(found) != 24 {
		t.Errorf("%d problems: %q", len(found), lines(found))
	}
}

// TestKeyOutlivesCommand: a certificate's problem is not over because its next attempt has begun.
func TestKeyOutlivesCommand(t *testing.T) {
	found := certificateProblems([]api.Site{{Host: "a.example"}, {Host: "a.example", Retry: now}}, now)
	if found[0].Command == found[1].Command || found[0].Key() != found[1].Key() {
		t.Errorf("%q", lines(found))
	}
}
