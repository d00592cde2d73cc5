package node

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestCheckDispensable(t *testing.T) {
	const manager, worker = swarm.NodeRoleManager, swarm.NodeRoleWorker
	for _, c := range []struct {
		roles []swarm.NodeRole // the first is to go
		force bool
		want  string
	}{
		{roles: []swarm.NodeRole{manager}, want: "the last node"},
		{roles: []swarm.NodeRole{manager}, force: true},
		{roles: []swarm.NodeRole{manager, worker}, force: true, want: "the only manager"},
		{roles: []swarm.NodeRole{manager, manager}},
		{roles: []swarm.NodeRole{worker, manager}},
	} {
		var nodes []swarm.Node
		for i, role := range c.roles {
			nodes = append(nodes, swarm.Node{ID: string(rune('a' + i)), Spec: swarm.NodeSpec{Role: role}})
		}
		err := checkDispensable(nodes, nodes[0], c.force)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestFlagsNeedMachine(t *testing.T) {
	for _, flag := range []string{"--volumes", "--data-dir=/srv", "--identity=key"} {
		p := &command.Program{Host: "unix://" + t.TempDir() + "/s"}
		app := cli.App{Commands: []*cli.Command{removeCommand(p)}, ExitErrHandler: func(*cli.Context, error) {}}
		err := app.Run([]string{"node", "rm", flag, "web"})
		if err == nil || !strings.Contains(err.Error(), "need a machine") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func TestReplacedNode(t *testing.T) {
	const down, ready = swarm.NodeStateDown, swarm.NodeStateReady
	for _, c := range []struct {
		name   string
		states []swarm.NodeState
		want   string
	}{
		{"a lost node and its replacement", []swarm.NodeState{ready, down}, "b"},
		{"both run", []swarm.NodeState{ready, ready}, ""},
		{"both are down", []swarm.NodeState{down, down}, ""},
		{"one has not reported yet", []swarm.NodeState{ready, swarm.NodeStateUnknown}, ""},
		{"the name is unique", []swarm.NodeState{down}, ""},
	} {
		nodes := []swarm.Node{{ID: "other", Status: swarm.NodeStatus{State: down}}}
		for i, state := range c.states {
			nodes = append(nodes, swarm.Node{
				ID:          string(rune('a' + i)),
				Description: swarm.NodeDescription{Hostname: "node1"},
				Status:      swarm.NodeStatus{State: state},
			})
		}
		if got := replacedNode(nodes, "node1"); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
