package stack

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// planWithPaths returns a plan for service s_a, on a manager whose engine has no images.
func planWithPaths(t *testing.T, files, running string, paths ...state.DataPath) *stackPlan {
	t.Helper()
	manager := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(manager.Close)
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + manager.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	plan := planOver(t, loadServices(t, files), running)
	plan.node, plan.knownStats = node, &api.Stats{}
	for _, p := range paths {
		plan.knownStats.Paths = append(plan.knownStats.Paths, state.NodePath{DataPath: p})
	}
	return plan
}

func TestRenewalReplacesTasksOnce(t *testing.T) {
	const files = "a: {image: a, volumes: [/data]}"
	plan := planWithPaths(t, files, "")
	plan.decideDefaults()
	plan.applyDefaults()
	old := plan.stack.Services[0].Spec
	for _, renews := range []bool{true, false, true, true} {
		plan = planWithPaths(t, files, "")
		plan.o.renewUnnamed = renews
		plan.have.services[old.Name] = swarm.Service{Spec: old}
		plan.decideDefaults()
		plan.applyDefaults()
		next := plan.stack.Services[0].Spec
		if err := plan.renewUnnamed(t.Context(), &next, &old); err != nil {
			t.Fatal(err)
		}
		hasNewVolumes := state.Renewal(next.Labels) != state.Renewal(old.Labels)
		if replaces := deploy.ReplacesTasks(old, next); hasNewVolumes != renews || replaces != renews {
			t.Fatalf("with the flag: %t; new volumes: %t; new tasks: %t", renews, hasNewVolumes, replaces)
		}
		old = next
	}
}

// The managers allow copies of a volume with several replicas only if those share it.
func TestReplicasShareReplicatedVolume(t *testing.T) {
	const files = "a: {image: a, x-copies: 1, deploy: {replicas: 2}, volumes: ['data:/data']}"
	plan := planWithPaths(t, files, "")
	plan.decideDefaults()
	plan.applyDefaults()
	if !state.SharesVolumes(&plan.stack.Services[0].Spec) {
		t.Error("each replica gets its own volume")
	}
}

// Its image may declare a VOLUME, which only the nodes know.
func TestCopiesNeedNoNamedVolume(t *testing.T) {
	const files = "a: {image: postgres, x-copies: 1, volumes: ['/srv/init:/docker-entrypoint-initdb.d']}"
	plan := planWithPaths(t, files, "")
	plan.decideDefaults()
	plan.applyDefaults()
	if err := (validate.Rules{}).Service(plan.stack.Services[0].Spec); err != nil {
		t.Error(err)
	}
}
