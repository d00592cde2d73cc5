package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestOverload(t *testing.T) {
	type paces = [4]api.Pace // of three managers and a worker
	for name, c := range map[string]struct {
		paces paces
		want  string
	}{
		"at rest":             {paces{{RaftWrite: 0.1}}, ""},
		"a starved worker":    {paces{3: {Starved: true}}, "node4 is short of processor time"},
		"a slow disk":         {paces{1: {RaftWrite: 1.5}}, "node2 is a manager with a slow disk: a write takes 1.5 s"},
		"repeated elections":  {paces{{Elections: 7}, {Elections: 6}, {Elections: 7}}, " has had 6 elections"},
		"a few elections":     {paces{{Elections: 4}, {Elections: 4}, {Elections: 4}}, ""},
		"restarts of leaders": {paces{{Elections: 9}, {Elections: 1}, {Elections: 9}}, ""},
	} {
		var s Swarm
		for i, pace := range c.paces {
			n := swarm.Node{ID: fmt.Sprint("id", i), Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
			n.Description.Hostname = fmt.Sprint("node", i+1)
			if i < 3 {
				n.ManagerStatus = &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable}
			}
			s.Nodes = append(s.Nodes, n)
			s.Stats.Nodes = append(s.Stats.Nodes, api.NodeStats{ID: n.ID, Reporting: true, Pace: pace})
		}
		listed, _ := Public(s, time.Now())
		got := ""
		for _, p := range listed.Problems(time.Now()) {
			got += p.Name + " " + p.Text
		}
		if !strings.HasPrefix(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
