package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// A deploy labels new services with the volumes that a third one links to theirs, and leaves existing ones as they are.
func TestLinkVolumes(t *testing.T) {
	const file = `
services:
  app: {image: app, restart: always, volumes: ["html:/html"]}
  db: {image: db, restart: always, volumes: ["data:/data"]}
  backup: {image: backup, restart: always, volumes: ["html:/html:ro", "data:/data:ro"], depends_on: [app, db]}
volumes: {html: , data: }
`
	for name, tc := range map[string]struct{ have, want map[string]string }{
		"a new stack":      {nil, map[string]string{"s_app": "s_data", "s_db": "s_html"}},
		"without a label":  {map[string]string{"s_app": ""}, map[string]string{"s_db": "s_html"}},
		"with other links": {map[string]string{"s_app": "s_old", "s_db": ""}, map[string]string{"s_app": "s_old"}},
		"no longer linked": {map[string]string{"s_app": "", "s_db": "", "s_backup": "s_old"}, map[string]string{}},
	} {
		t.Run(name, func(t *testing.T) {
			stack, err := compose.Load(t.Context(),
				compose.Source{Files: []string{"-"}, Stdin: strings.NewReader(file), Stack: "s"})
			if err != nil {
				t.Fatal(err)
			}
			plan := &stackPlan{p: &command.Program{}, stack: stack, o: &Options{Resolve: resolveNever},
				have: &stackState{services: map[string]swarm.Service{}}}
			for _, s := range stack.Services {
				if label, there := tc.have[s.Spec.Name]; there {
					s.Spec.Labels = map[string]string{state.LabelLinkedVolumes: label}
					stackdefaults.New().Apply(&s.Spec, stackdefaults.OfServices)
					plan.have.services[s.Spec.Name] = swarm.Service{Spec: s.Spec}
				}
			}
			plan.decideDefaults()
			if err := plan.planServices(t.Context()); err != nil {
				t.Fatal(err)
			}
			got := map[string]string{}
			for _, s := range stack.Services {
				if label, there := s.Spec.Labels[state.LabelLinkedVolumes]; there {
					got[s.Spec.Name] = label
				}
			}
			if d := cmp.Diff(tc.want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}
