package stack

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackimage"
	"github.com/meshswarm/meshswarm/raft/state"
)

func TestWarnOfNewerBuild(t *testing.T) {
	const tag = "shop-web:latest"
	id := func(letter string) string { return "sha256:" + strings.Repeat(letter, 64) }
	// Each letter stands for a build. The service runs b.
	for name, tt := range map[string]struct {
		history, onManager, newest string
		deployer, inRegistry       bool
		asks, warns                bool
	}{
		"the newest build":         {history: "ab", onManager: "b", newest: "b"},
		"undone":                   {history: "bc", onManager: "c", newest: "c", asks: true, warns: true},
		"built on another manager": {history: "bcbb", onManager: "b", newest: "c", asks: true, warns: true},
		"built without a deploy":   {history: "b", onManager: "c", newest: "c", asks: true, warns: true},
		"a manager's stale tag":    {history: "ab", onManager: "a", newest: "b", asks: true},
		"a stranger's image":       {history: "bc", onManager: "c", newest: "d", inRegistry: true, asks: true},
		"a deployer's newest":      {newest: "b", deployer: true, asks: true},
		"a deployer's undone":      {newest: "c", deployer: true, asks: true, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			asked := make(chan string, 1)
			manager := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.Contains(r.URL.Path, "/distribution/") {
					fmt.Fprintf(w, `{"Id": %q}`, id(tt.onManager))
					return
				}
				asked <- r.URL.Path
				why := ownapi.BuiltInSwarm
				if tt.inRegistry {
					why = ""
				}
				fmt.Fprintf(w, `{"Descriptor": {"digest": %q, "annotations": {%q: %q}}}`, id(tt.newest),
					ownapi.AnnotationUnchecked, why)
			}))
			defer manager.Close()
			node, err := client.NewClientWithOpts(client.WithHost("tcp://" + manager.Listener.Addr().String()))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			spec := func(image string) (s swarm.ServiceSpec) {
				s.Name, s.Labels = "shop_web", map[string]string{compose.LabelImage: tag}
				s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image}
				return s
			}
			onNodes := tag
			if tt.deployer {
				onNodes, _ = stackimage.In("shop", tag)
			}
			built := func(letter string) swarm.ServiceSpec { return spec(onNodes + "-" + strings.Repeat(letter, 12)) }
			stack := &compose.Stack{Name: "shop", Services: []compose.Service{
				{Key: "web", Spec: spec(tag), Build: &compose.Build{Tag: tag, Alone: true}},
			}}
			var said strings.Builder
			plan := newPlan(&command.Program{Err: &said}, node, stack, &Options{deployer: tt.deployer})
			for _, letter := range tt.history {
				services := []state.DeployedService{{Spec: built(string(letter))}}
				plan.history = append(plan.history, state.Deploy{Services: services})
			}

			have := built("b")
			if err := plan.chooseImage(t.Context(), &stack.Services[0], &have); err != nil {
				t.Fatal(err)
			}
			runs, want := have.TaskTemplate.ContainerSpec.Image, ""
			if got := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Image; got != runs {
				t.Errorf("the service gets %s", got)
			}
			if tt.warns {
				want = "warning: service shop_web keeps the image " + runs + ", and does not use the newer build " +
					"cccccccccccc of shop-web:latest: to deploy your current code, run " +
					"`meshswarm deploy --build shop`\n"
			}
			if said.String() != want || (len(asked) > 0) != tt.asks {
				t.Errorf("after %d questions about the tag: %q, want %q", len(asked), said.String(), want)
			}
		})
	}
}

func TestAdviceAfterBuild(t *testing.T) {
	stack := &compose.Stack{Name: "shop", Services: []compose.Service{{Key: "web", Build: &compose.Build{}}}}
	undone := ownapi.DeployProgress{Phase: state.PhaseEnded, Failure: &state.DeployFailure{}}
	for build, want := range map[bool]string{false: "deploy again.", true: "deploy again with --build."} {
		plan := newPlan(nil, nil, stack, &Options{build: build})
		if got := plan.report(undone); !strings.HasSuffix(got.Error(), want) {
			t.Errorf("with --build=%t: %v", build, got)
		}
	}
}
