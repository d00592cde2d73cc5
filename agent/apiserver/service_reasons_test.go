package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// TestServiceReasons: the label of a paused update reaches only the clients that ask for it, and is not stored when
// they send it back.
func TestServiceReasons(t *testing.T) {
	fc, docker := startManager(t)
	own, err := client.NewClientWithOpts(client.WithHost(docker.DaemonHost()),
		client.WithUserAgent("meshswarm/test "+reason.UserAgentToken))
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	spec := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web"}}}
	made, err := docker.ServiceCreate(t.Context(), spec, swarm.ServiceCreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	paused := fc.Store().View().Service(made.ID).Clone()
	paused.SetUpdate(swarm.UpdateStatus{State: swarm.UpdateStatePaused},
		reason.Public("any wording").As(reason.HookFailed), reason.Message{})
	op := state.Op{Action: state.Update, Object: paused, Expected: paused.Modified}
	if _, err := fc.Propose(t.Context(), state.Batch{Ops: []state.Op{op}}); err != nil {
		t.Fatal(err)
	}

	read := func(c *client.Client, want reason.Code) swarm.Service {
		t.Helper()
		inspected, _, err := c.ServiceInspectWithRaw(t.Context(), made.ID, swarm.ServiceInspectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		listed, err := c.ServiceList(t.Context(), swarm.ServiceListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range append(listed, inspected) {
			_, labeled := s.Spec.Labels[reason.Label]
			if got := reason.UpdateMessage(&s).Code; got != want || labeled != (want != "") {
				t.Errorf("got the code %q in the labels %v, want %q", got, s.Spec.Labels, want)
			}
		}
		return inspected
	}
	read(docker, "")
	s := read(own, reason.HookFailed)
	if _, err := own.ServiceUpdate(t.Context(), s.ID, s.Version, s.Spec, swarm.ServiceUpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if table, stored := fc.Store().View().Service(s.ID).Spec.Labels[reason.Label]; stored {
		t.Errorf("the label is stored: %s", table)
	}
}
