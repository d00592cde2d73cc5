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
)

// buildingAll returns the options of a deploy that builds all images of a stack.
func buildingAll(stack *compose.Stack) *Options {
	var o Options
	for i := range stack.Services {
		if s := &stack.Services[i]; s.Build != nil {
			o.addBuildable(s, fromBuild, "")
		}
	}
	return &o
}

func TestBuildOrder(t *testing.T) {
	for bases, want := range map[[3]string]string{
		{"service:c", "/dir", "service:b"}: "b /dir, c docker-image://b:1, a docker-image://c:1, ",
		{"service:b", "service:a", "/dir"}: "is not a service that can be built before this one",
		{"service:nobody", "/dir", "/dir"}: "nobody is not a service",
	} {
		var stack compose.Stack
		for i, key := range []string{"a", "b", "c"} {
			stack.Services = append(stack.Services, compose.Service{
				Key: key, Build: &compose.Build{Tag: key + ":1", Contexts: map[string]string{"base": bases[i]}},
			})
		}
		order, err := buildOrder(&stack, buildingAll(&stack))
		got := fmt.Sprintln(err)
		for _, s := range order {
			got += s.Key + " " + resolveContexts(&stack, s, &Options{}).Contexts["base"] + ", "
		}
		if !strings.Contains(got, want) {
			t.Errorf("%v: %s", bases, got)
		}
	}
}

func TestShareBuilds(t *testing.T) {
	service := func(named, has string, build *compose.Build) compose.Service {
		s := compose.Service{Build: build}
		s.Spec.Labels = map[string]string{compose.LabelImage: named}
		s.Spec.TaskTemplate = swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: has}, Placement: &swarm.Placement{},
		}
		return s
	}
	for named, gets := range map[string]bool{
		"shop": true, "shop:latest": true, "docker.io/library/shop": true, "shop:stable": true,
		"shop:1": false, "other": false, "shop@sha256:" + strings.Repeat("a", 64): false,
	} {
		web := service("shop", "shop:latest-3fa9", &compose.Build{Tag: "shop", Tags: []string{"shop:stable"}})
		web.Key = "web"
		web.Spec.TaskTemplate.Placement.Platforms = []swarm.Platform{{Architecture: "arm64"}}
		stack := compose.Stack{Services: []compose.Service{service(named, named, nil), web}}
		shareBuilds(&stack, buildingAll(&stack))
		task := stack.Services[0].Spec.TaskTemplate
		if (task.ContainerSpec.Image == "shop:latest-3fa9") != gets || (len(task.Placement.Platforms) == 1) != gets {
			t.Errorf("%s becomes %s for %v", named, task.ContainerSpec.Image, task.Placement.Platforms)
		}
	}
}

// TestSameBuildKeepsName: a service that is pinned to the image that was just built keeps its spec, and so its tasks.
func TestSameBuildKeepsName(t *testing.T) {
	const built = "shop:1-aaaaaaaaaaaa"
	id, pushed := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"Id": %q, "RepoDigests": ["shop@%s"]}`, id, pushed)
	}))
	defer server.Close()
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	spec := func(image string) swarm.ServiceSpec {
		task := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}, Placement: &swarm.Placement{}}
		return swarm.ServiceSpec{
			Labels:       map[string]string{compose.LabelImage: "shop:1"},
			TaskTemplate: task,
		}
	}
	for name, c := range map[string]struct{ has, want string }{
		"pinned to the ID":                {"shop:1@" + id, "shop:1@" + id},
		"pinned to the registry's digest": {"shop:1@" + pushed, "shop:1@" + pushed},
		"pinned to another image":         {"shop:1@sha256:" + strings.Repeat("c", 64), built},
		"not pinned":                      {"shop:1", built},
	} {
		t.Run(name, func(t *testing.T) {
			s, have := compose.Service{Spec: spec(built)}, spec(c.has)
			plan := newPlan(nil, node, &compose.Stack{}, &Options{build: true})
			err := plan.chooseImage(t.Context(), &s, &have)
			if got := s.Spec.TaskTemplate.ContainerSpec.Image; err != nil || got != c.want {
				t.Errorf("the service gets %s, want %s: %v", got, c.want, err)
			}
		})
	}
}

// TestDashboardBuildsNothing: a file from the dashboard has no project, and this machine's directories are not its own.
func TestDashboardBuildsNothing(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") }))
	defer server.Close()
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	stack := loadServices(t, "alone: {build: .}, named: {build: ., image: i}")
	err = checkBuilds(t.Context(), &command.Program{Manager: node}, node, stack, &Options{Sealed: true})
	got := fmt.Sprint(err)
	if !strings.Contains(got, "service alone: the swarm has no build") || strings.Contains(got, "named") {
		t.Errorf("got %v", err)
	}
}
