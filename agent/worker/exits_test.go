package worker_test

import (
	"context"
	"net/netip"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func mayFinish() state.AssignedTask {
	at := networked("run")
	at.ServiceLabels = map[string]string{state.LabelMayFinish: "true"}
	return at
}

// exitWell lets a task exit with code 0, and returns whether it has run once, and what is known about it.
func (n *node) exitWell(id string) (ranOnce bool, o state.Observed) {
	n.t.Helper()
	n.engine.Exit(id, 0)
	n.wait(id, "complete finished")

	st, reasons := state.UnpackReasons(n.w.Statuses()[id])
	return reasons.Of(st.Message).Code == reason.RanOnce, state.ObservedOf(st)
}

func TestWhichTasksRunOnce(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*state.AssignedTask)
		want   bool
	}{
		"a command":            {func(*state.AssignedTask) {}, true},
		"without the label":    {func(at *state.AssignedTask) { at.ServiceLabels = nil }, false},
		"a server's successor": {func(at *state.AssignedTask) { at.Task.Served = true }, false},
		"with a policy": {func(at *state.AssignedTask) {
			at.Spec.RestartPolicy = &swarm.RestartPolicy{}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, listen := listening(t)
			listen("127.0.0.1:9222") // a helper of the command
			at := mayFinish()
			c.change(&at)
			n.assign(at)
			n.wait(at.Task.ID, "running started")

			if ranOnce, _ := n.exitWell(at.Task.ID); ranOnce != c.want {
				t.Errorf("it has run once: %t", ranOnce)
			}
		})
	}
}

func TestServersAreRecorded(t *testing.T) {
	for name, prepare := range map[string]func(*node){
		"it listens": func(n *node) {
			n.listeners = func(context.Context, string) ([]netip.AddrPort, error) {
				return []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:5432")}, nil
			}
		},
		"it is healthy": func(n *node) {
			n.checked = func(context.Context, string) (bool, error) { return true, nil }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			prepare(n)
			n.start()

			// It gets the label while it runs.
			at := mayFinish()
			before := at
			before.ServiceLabels = nil
			n.assign(before)
			n.wait(at.Task.ID, "running started")
			n.assign(at)
			n.poll(func() string {
				if !state.ObservedOf(n.w.Statuses()[at.Task.ID]).Served {
					return "it is not known as a server"
				}
				return ""
			})

			if ranOnce, o := n.exitWell(at.Task.ID); ranOnce || !o.Served {
				t.Errorf("it has run once: %t; observed: %+v", ranOnce, o)
			}
		})
	}
}
