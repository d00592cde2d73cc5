package dispatch

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/state"
)

// TestContent: a node gets what its tasks were granted while they are supposed to run, and nothing else.
func TestContent(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1")
	follower := f.startManager("m2")
	m.lead()
	big := strings.Repeat("c", 1000<<10-1)
	f.create(
		&state.Secret{ID: "s1", Spec: swarm.SecretSpec{
			Data:       []byte("hunter2"),
			Templating: &swarm.Driver{Name: "golang"},
		}},
		&state.Secret{ID: "s2", Spec: swarm.SecretSpec{Data: []byte("other")}},
		&state.Config{ID: "c1", Spec: swarm.ConfigSpec{Data: []byte(big)}},
		&state.Revision{ServiceID: "svc", Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretID: "s1"}, {SecretID: "gone"}},
			Configs: []*swarm.ConfigReference{{ConfigID: "c1"}},
		}}},
	)
	f.addTask("t1", "n1", swarm.TaskStateRunning)
	f.addTask("t2", "n2", swarm.TaskStateRunning)
	f.addTask("failed", "n1", swarm.TaskStateFailed)
	f.addTask("stopping", "n1", swarm.TaskStateRunning)
	change(f, f.store.View().Task("stopping"), func(t *state.Task) { t.DesiredState = swarm.TaskStateShutdown })
	n := f.startNode("n1", follower, m) // the follower answers with the leader's address
	get := func(task string, kind state.Kind, id string) (Content, error) {
		return n.client.Content(t.Context(), ContentRequest{TaskID: task, Kind: kind, ID: id})
	}
	c, err := get("t1", state.KindSecret, "s1")
	if err != nil || string(c.Data) != "hunter2" || c.Form != state.TemplateContent {
		t.Errorf("secret: %q %d, %v", c.Data, c.Form, err)
	}
	c, err = get("t1", state.KindConfig, "c1")
	if err != nil || string(c.Data) != big || c.Form != state.PlainContent {
		t.Errorf("config: %d bytes, %v", len(c.Data), err)
	}
	for _, tt := range []struct {
		task string
		kind state.Kind
		id   string
		want error
	}{
		{"t1", state.KindSecret, "s2", rpc.ErrForbidden},
		{"t1", state.KindConfig, "s1", rpc.ErrForbidden},
		{"t1", state.KindCluster, state.ClusterKey, rpc.ErrForbidden},
		{"t1", state.KindSecret, "gone", rpc.ErrNotFound},
		{"t2", state.KindSecret, "s1", rpc.ErrForbidden},
		{"failed", state.KindSecret, "s1", rpc.ErrForbidden},
		{"stopping", state.KindSecret, "s1", rpc.ErrForbidden},
		{"", state.KindSecret, "s1", rpc.ErrForbidden},
	} {
		if c, err := get(tt.task, tt.kind, tt.id); !errors.Is(err, tt.want) || len(c.Data) != 0 {
			t.Errorf("%s %s for task %q: %d bytes, %v, want %v", tt.kind, tt.id, tt.task, len(c.Data), err, tt.want)
		}
	}
}

// The value of a secret with a driver comes from the driver, for each task. After an error the node may try again.
func TestSecretDriver(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1", func(c *Config) {
		c.SecretDriver = func(_ context.Context, _ state.View, s *state.Secret, task *state.Task) ([]byte, error) {
			if task.ID == "t2" {
				return nil, errors.New("sealed")
			}
			return []byte(s.Spec.Driver.Name + " for " + task.ID), nil
		}
	})
	m.lead()
	f.create(
		&state.Secret{ID: "s1", Spec: swarm.SecretSpec{Driver: &swarm.Driver{Name: "vault"}}},
		&state.Revision{ServiceID: "svc", Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretID: "s1"}},
		}}},
	)
	f.addTask("t1", "n1", swarm.TaskStateRunning)
	f.addTask("t2", "n1", swarm.TaskStateRunning)
	n := f.startNode("n1", m)
	get := func(task string) (Content, error) {
		return n.client.Content(t.Context(), ContentRequest{TaskID: task, Kind: state.KindSecret, ID: "s1"})
	}
	if c, err := get("t1"); err != nil || string(c.Data) != "vault for t1" {
		t.Errorf("%q, %v", c.Data, err)
	}
	if _, err := get("t2"); !errors.Is(err, rpc.ErrUnavailable) || !strings.Contains(err.Error(), "sealed") {
		t.Errorf("a driver that has no value: %v", err)
	}
	if s := f.store.View().Secret("s1"); len(s.Spec.Data) != 0 {
		t.Error("the value is in the store")
	}
}
