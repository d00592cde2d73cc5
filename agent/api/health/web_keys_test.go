package health

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestKeyProblems(t *testing.T) {
	node := func(name string, role swarm.NodeRole, is swarm.NodeState, keys string) swarm.Node {
		n := swarm.Node{ID: "id-" + name, Status: swarm.NodeStatus{State: is}}
		n.Description.Hostname, n.Spec.Role, n.Spec.Labels = name, role, map[string]string{state.LabelWebKeys: keys}
		return n
	}
	boss, worker := node("boss", "manager", "ready", ""), node("worker", "worker", "ready", "false")
	down := node("down", "worker", "down", "")
	for name, c := range map[string]struct {
		sites string
		nodes []swarm.Node
		want  string
	}{
		"one holder": {"a.test:80", []swarm.Node{boss, down, worker},
			"boss: meshswarm node update --label-add meshswarm.web.keys=true worker"},
		"plain HTTP":     {"a.test:80,http", []swarm.Node{boss, worker}, ""},
		"no other is up": {"a.test:80", []swarm.Node{boss, down}, ""},
		"two holders":    {"a.test:80", []swarm.Node{boss, worker, node("trusted", "worker", "ready", "true")}, ""},
	} {
		var s swarm.Service
		s.Spec.Labels = map[string]string{state.LabelWeb: c.sites}
		got := ""
		for _, p := range keyProblems(c.nodes, []swarm.Service{s}) {
			got += p.Name + ": " + p.Command
		}
		if got != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
