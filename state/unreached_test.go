package state

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestUnreached(t *testing.T) {
	node := func(name string, state swarm.NodeState, unreached ...string) *Node {
		return &Node{
			ID: name, Description: swarm.NodeDescription{Hostname: name}, Status: swarm.NodeStatus{State: state},
			Unreached: unreached,
		}
	}
	const up, down = swarm.NodeStateReady, swarm.NodeStateDown
	got := Unreached([]*Node{
		node("a", up, "b", "dead", "removed"), node("e", up, "a"), node("b", up, "a"), node("c", up, "a"),
		node("d", up, "a"), node("dead", down, "c"),
	})
	if len(got) != 2 || !strings.HasPrefix(got["a"], "b, c, d and 1 more cannot reach a:") ||
		!strings.HasPrefix(got["b"], "a cannot reach b:") {
		t.Error(got)
	}
}
