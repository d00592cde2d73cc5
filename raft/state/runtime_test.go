package state

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestRuntimeOf(t *testing.T) {
	for version, want := range map[string]Runtime{
		"20.10.24":               {},
		"meshswarm-0.2.0":        {Name: GVisor, CanGVisor: true},
		"meshswarm-0.2.0 (crun)": {Name: "crun"},
	} {
		d := &swarm.NodeDescription{Engine: swarm.EngineDescription{EngineVersion: version}}
		if got := RuntimeOf(d); got != want {
			t.Errorf("%s: %+v, want %+v", version, got, want)
		}
		reported := Runtime{Name: "native", Why: "the default", CanGVisor: true}
		if d.Engine.Plugins = reported.Plugins(); RuntimeOf(d) != reported {
			t.Errorf("%s: %+v, want %+v", version, RuntimeOf(d), reported)
		}
	}
}

func TestOwnerLabel(t *testing.T) {
	for value, ok := range map[string]bool{
		"0": true, "999:33": true, "": false, "postgres": false, "1:": false, "-1": false, "1:2:3": false,
		"1:4294967296": false, "1\n": false,
	} {
		if err := CheckTaskLabels(map[string]string{LabelOwner: value}); (err == nil) != ok {
			t.Errorf("%q: %v", value, err)
		}
	}
}
