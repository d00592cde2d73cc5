package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestPauses(t *testing.T) {
	const s, m = time.Second, time.Minute
	type policy = state.CopyPolicy
	type status = state.HolderStatus
	auto := policy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true}
	for name, c := range map[string]struct {
		policy policy
		status status
		want   string
	}{
		"within the defaults": {auto, status{Pause: s / 4}, ""},
		"a noisy machine":     {auto, status{Pause: s, Every: 2 * m}, ""},
		"a longer interval": {auto, status{Pause: 3 * s, Every: 6 * m},
			"info: pauses its tasks for 3s for each snapshot, and takes one every 6m0s"},
		"a longer pause": {auto, status{Pause: 10 * s, Every: 60 * m, WAL: "data"},
			"info: pauses its tasks for 10s for each snapshot, and takes one every 1h0m0s"},
		"a fixed interval that is long enough": {policy{Every: 60 * m, AutoPause: true}, status{Pause: 10 * s},
			"info: pauses its tasks for 10s for each snapshot, and takes one every 1h0m0s\n"},
		"a fixed interval that is too short": {policy{Every: m, AutoPause: true}, status{Pause: 10 * s},
			"warning: pauses its tasks for 10s for each snapshot, and takes one every 1m0s, which is 17% of the " +
				"time: remove meshswarm.volumes.every"},
		"a raised limit": {policy{Every: m, Pause: 90 * s}, status{Pause: 10 * s},
			"17% of the time: set meshswarm.volumes.pause=auto"},
		"over a fixed limit": {policy{Every: m, Pause: 2 * s}, status{Err: "needs 3s", OverBudget: true},
			"warning: cannot take a snapshot within its pause limit of 2s (needs 3s): " +
				"set meshswarm.volumes.pause=auto"},
		"over the longest pause": {auto, status{Err: "needs 1h", OverBudget: true},
			"warning: cannot take a snapshot although its pause adapts (needs 1h)"},
	} {
		set := &state.VolumeSet{
			Volumes: []string{"data"}, Users: []state.VolumeUser{{Service: "db"}}, Holder: "a",
			Policy: c.policy, Status: c.status,
		}
		nodes, got := []swarm.Node{{ID: "a", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}}, ""
		for _, p := range copyProblems(nodes, []*state.VolumeSet{set}, now) {
			got += p.Severity + ": " + p.Text + "\n"
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
