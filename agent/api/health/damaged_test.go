package health

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

func TestDamagedRecords(t *testing.T) {
	n := swarm.Node{ID: "n1", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
	n.Description.Hostname = "vm1"
	n.Description.Engine.Labels = map[string]string{
		"zone": "a", jsonfile.DamagedLabel + "a": "has one", jsonfile.DamagedLabel + "b": "has another",
	}
	got := problemsOf([]swarm.Node{n}, nil, nil, api.Stats{}, time.Now())
	if len(got) != 2 || got[0].Name != "vm1" || got[0].Severity != Warning || got[0].Text != "has one" ||
		got[0].Key() == got[1].Key() {
		t.Errorf("%+v", got)
	}
}
