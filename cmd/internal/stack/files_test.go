package stack

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

func TestPathsInRecord(t *testing.T) {
	type paths = map[string]state.PathRecord
	sent, volume := state.PathRecord{Kind: compose.MountSend}, state.PathRecord{Kind: compose.MountVolume}
	history := []state.Deploy{
		{Outcome: state.DeploySucceeded, Record: &state.StackRecord{Paths: paths{"./gone": volume}}},
		{Outcome: state.DeployFailed, Record: &state.StackRecord{Paths: paths{"./failed": sent}}},
	}

	for name, c := range map[string]struct {
		level  int
		chosen map[string]bool
		want   paths
	}{
		"all services":      {state.Level, nil, paths{"./gone": volume, "./conf": sent, "./data": volume}},
		"one service":       {state.Level, map[string]bool{"db": true}, paths{"./gone": volume, "./data": volume}},
		"during an upgrade": {state.Oldest, nil, nil},
	} {
		o := &Options{}
		o.level, o.chosen = c.level, c.chosen
		o.recordedPaths = recordedPaths(history)
		o.files = &compose.Project{Binds: []compose.Bind{
			{Service: "web", Path: "./conf"}, {Service: "db", Path: "./data"},
		}}
		o.paths.Paths = paths{"./conf": sent, "./data": volume}

		if diff := cmp.Diff(c.want, o.nextPaths()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
