package apiserver

import (
	"net/http"
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
)

// A policy is stored as it came, and shown as by Docker.
func TestRestartPolicySentBack(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{}
	}))
	got := inspect(t, c, id)
	p := got.Spec.TaskTemplate.RestartPolicy
	if p.Condition != swarm.RestartPolicyConditionAny || p.MaxAttempts == nil || *p.MaxAttempts != 0 {
		t.Fatalf("the policy is %+v", p)
	}
	for _, want := range []uint64{1, 2} { // unchanged, then changed
		if _, err := c.ServiceUpdate(t.Context(), id, got.Version, got.Spec, swarm.ServiceUpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		if s := fc.store.View().Service(id); s.SpecVersion != want || (s.PreviousSpec != nil) != (want == 2) {
			t.Errorf("revision %d, want %d; the previous spec: %v", s.SpecVersion, want, s.PreviousSpec)
		}
		got = inspect(t, c, id)
		*got.Spec.TaskTemplate.RestartPolicy.MaxAttempts = 3
	}
}

func TestConstraintThatNoNodeMeets(t *testing.T) {
	_, c := startManager(t)
	why := constraint.Check([]string{"node.role==boss"}).Error()
	never := func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==boss"}}
	}
	made, err := c.ServiceCreate(t.Context(), spec("waits", never), swarm.ServiceCreateOptions{})
	if err != nil || strings.Join(made.Warnings, "") != why {
		t.Fatalf("a new service: %+v, %v", made, err)
	}
	update := func(name string) error {
		_, err := c.ServiceUpdate(t.Context(), name, inspect(t, c, name).Version, spec(name, never),
			swarm.ServiceUpdateOptions{})
		return err
	}
	if err := update("waits"); err != nil {
		t.Errorf("a service that has the constraint already: %v", err)
	}
	create(t, c, spec("runs"))
	wantError(t, update("runs"), cerrdefs.IsInvalidArgument, why)
}

func TestUpwardTarget(t *testing.T) {
	_, c := startManager(t)
	secret, err := c.SecretCreate(t.Context(), secretSpec("s", "a"))
	if err != nil {
		t.Fatal(err)
	}
	s := spec("web", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{
			{SecretID: secret.ID, SecretName: "s", File: &swarm.SecretReferenceFileTarget{Name: "../secret"}},
		}
	})
	made, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
	if err != nil || len(made.Warnings) > 0 {
		t.Errorf("%+v, %v", made, err)
	}
}

func TestGlobalNetworkDriver(t *testing.T) {
	for _, code := range []int{http.StatusInternalServerError, http.StatusServiceUnavailable} {
		engine := startEngine(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Api-Version", "1.41")
			if r.Method == http.MethodPost {
				http.Error(w, `{"message":"This node is not a swarm manager."}`, code)
			}
		}))
		_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: engine})
		_, err := c.NetworkCreate(t.Context(), "foo", network.CreateOptions{Driver: "plugin"})
		wantError(t, err, cerrdefs.IsNotImplemented, "not supported in swarm mode")
	}
}
