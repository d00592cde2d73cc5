package executor

import (
	"errors"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/worker"
)

func TestInterruption(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	ended := func(code int, after time.Duration) *container.State {
		return &container.State{ExitCode: code, StartedAt: start.Format(time.RFC3339Nano),
			FinishedAt: start.Add(after).Format(time.RFC3339Nano)}
	}
	runs := &container.State{Running: true}
	const hour = time.Hour
	victim, survivor := &container.State{OOMKilled: true, ExitCode: 137}, &container.State{OOMKilled: true}
	for name, tc := range map[string]struct {
		own, sandbox    *container.State
		watched, reboot bool
		want            error
	}{
		"ended beside its sandbox":    {own: ended(0, hour), sandbox: runs},
		"the node has removed that":   {own: ended(0, hour)},
		"shutdown":                    {ended(0, hour), ended(0, hour), false, true, worker.ErrRebooted},
		"slow to stop":                {ended(137, 2*hour), ended(0, hour), false, true, worker.ErrRebooted},
		"loss of power":               {ended(255, hour), ended(255, hour), false, true, worker.ErrRebooted},
		"ended long before a reboot":  {ended(0, hour), ended(0, 2*hour), false, true, nil},
		"engine stops":                {ended(0, hour), ended(0, hour), true, false, worker.ErrInterrupted},
		"engine has begun to stop":    {runs, ended(0, hour), true, false, worker.ErrInterrupted},
		"sandbox crashes":             {runs, ended(137, hour), true, false, nil},
		"both crash while it watches": {ended(137, hour), ended(137, hour), true, false, nil},
		"out of memory":               {own: victim, sandbox: ended(137, hour)},
		"has lost a child to OOM":     {survivor, ended(0, hour), false, true, worker.ErrRebooted},
		"prepared before a reboot":    {&container.State{}, ended(255, hour), false, true, worker.ErrRebooted},
	} {
		var sb *container.InspectResponse
		if tc.sandbox != nil {
			sb = &container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{State: tc.sandbox}}
		}
		boot := start.Add(-hour)
		if tc.reboot {
			boot = start.Add(3 * hour)
		}
		if got := interruption(tc.own, sb, tc.watched, boot); !errors.Is(got, tc.want) {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}

func TestLostRecord(t *testing.T) {
	sandbox := func(state container.State) *container.InspectResponse {
		return &container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{State: &state}}
	}
	for name, tc := range map[string]struct {
		own     *container.State
		sandbox *container.InspectResponse
		want    bool
	}{
		"both are gone":                   {want: true},
		"gone, and its sandbox has ended": {sandbox: sandbox(container.State{ExitCode: killed}), want: true},
		"removed beside its sandbox":      {sandbox: sandbox(container.State{Running: true})},
		"killed, without a sandbox":       {own: &container.State{ExitCode: killed}, want: true},
		"prepared, without a sandbox":     {own: &container.State{Status: container.StateCreated}, want: true},
		"failed, without a sandbox":       {own: &container.State{ExitCode: 1}},
		"out of memory":                   {own: &container.State{ExitCode: killed, OOMKilled: true}},
	} {
		if got := isLostRecord(tc.own, tc.sandbox); got != tc.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// As in Swarm, a task that has lost a process to its memory limit is complete if it exits with 0.
func TestExitAfterOOM(t *testing.T) {
	for code, want := range map[int]error{0: nil, 1: errMemory, 137: errMemory} {
		if err := exitError(&container.State{OOMKilled: true, ExitCode: code}, nil); !errors.Is(err, want) {
			t.Errorf("exit code %d: %v, want %v", code, err, want)
		}
	}
}
