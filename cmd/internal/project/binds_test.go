package project

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// swarmWithPaths returns a swarm with a node for each list of paths. It has no services.
func swarmWithPaths(p *compose.Project, lists ...string) *Swarm {
	s := &Swarm{Deployed: map[string]swarm.ServiceSpec{}}
	for i, list := range lists {
		n := Node{Paths: map[string]state.PathInfo{}}
		n.Description.Hostname = fmt.Sprint("n", i+1)
		n.Tasks = make([][]state.Obstacle, 2*len(p.Services))
		for _, b := range p.Binds {
			has := strings.Contains(list, b.Source)
			n.Paths[b.Source] = state.PathInfo{Exists: has, Creatable: !has}
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

// The refusal of a laptop's path must not come with the advice to create that path on a node.
func TestLaptopPathHasOneRemedy(t *testing.T) {
	for as, wantAdvice := range map[string]bool{"": false, ", x-mount: node": true} {
		file := t.TempDir() + "/c.yml"
		volume := "{type: bind, source: /Users/ada/conf, target: /d, bind: {create_host_path: false}" + as + "}"
		if err := os.WriteFile(file, []byte("services: {a: {image: i, volumes: ["+volume+"]}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		var report Report
		_, err := compose.Load(t.Context(), compose.Source{
			Files: []string{file}, Stack: "s", Rules: validate.Rules{},
			Machine: compose.Machine{System: "darwin", Remote: true},
			Adapt:   func(p *compose.Project) { report, _ = Adapt(p, swarmWithPaths(p, "")) },
		})
		advised := strings.Contains(strings.Join(report.Warnings, "\n"), "create it on a node")
		if advised != wantAdvice || (err == nil) != wantAdvice {
			t.Errorf("%s: error %v, warnings %q", volume, err, report.Warnings)
		}
	}
}

func TestPlanNamesRestrictions(t *testing.T) {
	const one, only = "volumes: [/srv/one:/d]", "/srv/one: service a runs only on the nodes that have this path: n1"
	for name, c := range map[string]struct {
		service, want string
		deployed      bool
	}{
		"one node has the path":  {service: one, want: only},
		"all have it":            {service: "volumes: [/srv/all:/d]"},
		"none has it":            {service: "volumes: [/srv/none:/d]"},
		"constrained to another": {service: one + ", deploy: {placement: {constraints: [node.hostname==n2]}}"},
		"a directory per node":   {service: one + ", deploy: {mode: global}"},
		"an existing service":    {service: one, deployed: true},
		"on different nodes": {
			service: "volumes: [/srv/one:/d, /srv/two:/e]", want: "wait until one node has all of /srv/one, /srv/two",
		},
		"it may not be created": {
			service: "volumes: [{type: bind, source: /srv/none, target: /d, bind: {create_host_path: false}}]",
			want:    "has /srv/none, and its tasks wait until one has",
		},
	} {
		t.Run(name, func(t *testing.T) {
			file := t.TempDir() + "/c.yml"
			if err := os.WriteFile(file, []byte("services: {a: {image: i, "+c.service+"}}"), 0o600); err != nil {
				t.Fatal(err)
			}
			var report Report
			var refused error
			adapt := func(p *compose.Project) {
				s := swarmWithPaths(p, "/srv/all /srv/one", "/srv/all /srv/two")
				if c.deployed {
					s.Deployed["s_a"] = swarm.ServiceSpec{}
				}
				report, refused = Adapt(p, s)
			}
			from := compose.Source{Files: []string{file}, Stack: "s", Rules: validate.Rules{}, Adapt: adapt}
			if _, err := compose.Load(t.Context(), from); err != nil || refused != nil {
				t.Fatal(err, refused)
			}
			got := strings.Join(report.Warnings, "\n")
			for _, line := range report.Conversions {
				got += line.Path + ": " + line.Text + "\n"
			}
			if !strings.Contains(got, c.want) || (c.want == "" && got != "") {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}
