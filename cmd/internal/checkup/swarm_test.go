package checkup

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestVersions(t *testing.T) {
	old := state.Program{Version: "0.5.0", Level: 5}
	current := state.Program{Version: state.OldestRelease + ".0", Level: state.Oldest}
	for _, c := range []struct {
		name     string
		programs []state.Program
		want     string
	}{
		{"all are current", []state.Program{current, current}, ""},
		{"a new node has not reported yet", []state.Program{{}}, ""},
		{"one is old", []state.Program{current, old}, "on node-0.5.0: until it is upgraded"},
		{"all are old", []state.Program{old, old}, "all nodes are older than " + state.OldestRelease},
	} {
		nodes := make([]swarm.Node, len(c.programs))
		for i, program := range c.programs {
			nodes[i].Description.Hostname = "node-" + program.Version
			state.SetProgram(&nodes[i].Description, program)
		}

		got := ""
		for _, f := range versions(nodes) {
			got += f.Found
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: found %q, want %q", c.name, got, c.want)
		}
	}
}
