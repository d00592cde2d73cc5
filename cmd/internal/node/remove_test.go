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
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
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
