package stack

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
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

func TestDeployDropsNoFiles(t *testing.T) {
	const job = "a: {image: 'a:1', deploy: {mode: replicated-job}}"
	dropped := state.DataPath{Kind: state.PathDropped, Path: "/html", Service: "s_a"}
	kept := state.DataPath{Kind: state.PathKept, Path: "/html", Service: "s_a"}
	cache := state.DataPath{Kind: state.PathDropped, Path: "/var/cache/a", Service: "s_a"}
	labelled := func(label string) string { return "a: {image: 'a:2', deploy: {labels: [" + label + "]}}" }

	for _, c := range []struct {
		what, files, running string
		path                 state.DataPath
		isRefused            bool
	}{
		{what: "an update", files: "a: {image: 'a:2'}", path: dropped, isRefused: true},
		{what: "an empty volume", files: "a: {image: 'a:1', volumes: ['data:/html']}", path: dropped, isRefused: true},
		{what: "no new tasks", files: "a: {image: 'a:1'}", path: dropped},
		{what: "an adopted volume", files: "a: {image: 'a:2'}", path: kept},
		{what: "a cache", files: "a: {image: 'a:2'}", path: cache},
		{what: "a job", files: strings.Replace(job, "a:1", "a:2", 1), running: job, path: dropped},
		{what: "the remedy", files: labelled(state.LabelReplaceVolume + "=/html"), path: dropped},
		{what: "another path", files: labelled(state.LabelReplaceVolume + "=/x"), path: dropped, isRefused: true},
		{what: "no kept volumes", files: labelled(state.LabelKeepUnnamed + "=false"), path: dropped},
	} {
		plan := planWithPaths(t, c.files, cmp.Or(c.running, "a: {image: 'a:1'}"), c.path)

		err := plan.checkDropped(t.Context(), &plan.stack.Services[0])
		if (err != nil) != c.isRefused || (err != nil && !strings.Contains(err.Error(), "meshswarm cp s_a:/html")) {
			t.Errorf("%s: got %v, want a refusal: %t", c.what, err, c.isRefused)
		}
	}
}

func TestNewVolumeDoesNotHideFiles(t *testing.T) {
	const running = "a: {image: a, volumes: [/html]}"
	for _, c := range []struct {
		what, files string
		unused      bool
		want        string
	}{
		{what: "a new volume", files: "a: {image: a, volumes: ['data:/html']}", want: "volume create s_data"},
		{what: "no files yet", files: "a: {image: a, volumes: ['data:/html']}", unused: true},
		{what: "an empty one beside the data", files: "a: {image: a, volumes: [/html, 'data:/data']}", unused: true},
		{what: "another path", files: "a: {image: a, volumes: [/html, 'data:/data']}"},
	} {
		var said strings.Builder
		kept := state.DataPath{Kind: state.PathKept, Path: "/html", Service: "s_a", Volume: "kept", Unused: c.unused}
		plan := planWithPaths(t, c.files, running, kept)
		plan.p.Err = &said
		s, old := &plan.stack.Services[0], plan.have.services["s_a"].Spec
		stackdefaults.New().Apply(&old, stackdefaults.OfServices)
		plan.decideDefaults()
		plan.applyDefaults()
		if err := plan.checkKept(t.Context(), s); err != nil {
			said.WriteString(err.Error())
		}
		if got := said.String(); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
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
