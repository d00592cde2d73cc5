package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

const partedProject = `
services:
  db: {image: pg, secrets: [password], networks: [back]}
  migrate: {image: app, depends_on: [db], networks: [back]}
  web:
    image: app
    depends_on: [migrate]
    configs: [settings]
    ports: ["80:80"]
    pre_start: [{command: migrate}]
    x-web: shop.test:80,auth=users
  worker: {image: app, networks: [back]}
networks: {back: }
secrets: {password: {external: true}, users: {external: true}}
configs: {settings: {content: a}}
`

func loadParted(t *testing.T) *compose.Stack {
	t.Helper()
	stack, err := compose.Load(t.Context(),
		compose.Source{Files: []string{"-"}, Stdin: strings.NewReader(partedProject), Stack: "s"})
	if err != nil {
		t.Fatal(err)
	}
	return stack
}

func TestKeepChosen(t *testing.T) {
	for name, want := range map[string]string{
		"worker":    "worker; 1 networks, 0 secrets, 0 configs",
		"s_migrate": "db migrate; 1 networks, 1 secrets, 0 configs",
		"web":       "db migrate web; 2 networks, 2 secrets, 1 configs",
		"wbe":       "service wbe is not in the files",
	} {
		stack := loadParted(t)
		chosen, err := withDependencies(stack, []string{name})
		got := fmt.Sprint(err)
		if err == nil {
			(&Options{chosen: chosen}).keepChosen(stack)
			var keys []string
			for _, s := range stack.Services {
				keys = append(keys, s.Key)
			}
			got = fmt.Sprintf("%s; %d networks, %d secrets, %d configs", strings.Join(keys, " "), len(stack.Networks),
				len(stack.Secrets), len(stack.Configs))
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestForCommands(t *testing.T) {
	spec := forCommands(loadParted(t).Service("web").Spec)
	serves := spec.EndpointSpec != nil || spec.Labels[state.LabelWeb] != ""
	runs := *spec.Mode.Replicated.Replicas > 0 || len(state.PreStartHooks(&spec)) > 0
	if serves || runs || !strings.HasPrefix(spec.Name, "s_web-run-") || spec.Labels[state.LabelStack] != "s" {
		t.Errorf("the spec is %+v", spec)
	}
}

func TestSplitServiceName(t *testing.T) {
	for name, want := range map[string]string{
		"shop_setup": "shop setup", "setup": " setup", "shop_eu_db_setup": "shop_eu db_setup", "db_setup": " db_setup",
		"shopsetup": " ", "shop_web": " ",
	} {
		if stack, key := splitServiceName(name, []string{"setup", "db_setup"}); stack+" "+key != want {
			t.Errorf("%s is the service %q of stack %q, want %q", name, key, stack, want)
		}
	}
}
