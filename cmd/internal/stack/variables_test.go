package stack

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// Each case is deployed with the variables in first, and then without any.
func TestLostVariable(t *testing.T) {
	const plain, other = "services: {a: {image: a}}\n", "services: {a: {image: a}, b: {image: b, user: $V"
	for name, c := range map[string]struct {
		files, first, only string
		isRefused          bool
	}{
		"a volume's name":  {files: plain + "volumes: {d: {name: 'd${V}'}}", isRefused: true},
		"a build argument": {files: "services: {a: {build: {args: {V: $V}}}}", isRefused: true},
		"a hook's command": {files: "services: {a: {image: a, pre_start: [{command: run $V}]}}", isRefused: true},
		"a hook's environment": {
			files: "services: {a: {image: a, pre_start: [{command: run, environment: [V=$V]}]}}", isRefused: true,
		},
		"a name without a value": {files: "services: {a: {image: a, environment: [V]}}", isRefused: true},
		"after a default":        {files: "services: {a: {image: a, user: '${U:-u}${V}'}}", isRefused: true},
		"an anchor":              {files: "x-a: &a {user: $V}\nservices: {a: {<<: *a, image: a}}", isRefused: true},
		"an extended service": {
			files: "services: {a: {extends: b}, b: {image: b, user: $V}}", only: "a", isRefused: true,
		},
		"a chosen service":    {files: other + "}}", only: "b", isRefused: true},
		"a service left out":  {files: other + "}}", only: "a"},
		"an inactive profile": {files: other + ", profiles: [debug]}}"},
		"it was empty":        {files: other + "}}", first: "V="},
		"it was never set":    {files: other + "}}", first: "W=w"},
		"an empty default":    {files: "services: {a: {image: a, user: '${V:-}', command: 'echo $$V $${V:-x}'}}"},
		"a default":           {files: "services: {a: {image: a, user: '${V:-changeme}'}}", isRefused: true},
		"a nested default":    {files: "services: {a: {image: a, user: '${U-${V:-${W:-w}}}'}}", isRefused: true},
		"it was the default":  {files: "services: {a: {image: a, user: '${V:-v}'}}"},
	} {
		t.Run(name, func(t *testing.T) {
			deploy := func(o *Options, env ...string) error {
				from := compose.Source{Files: []string{"-"}, Stdin: strings.NewReader(c.files), Stack: "s", Env: env}
				stack, err := compose.Load(t.Context(), from)
				if err != nil {
					t.Fatal(err)
				}
				return o.checkVariables(&command.Program{Err: io.Discard}, stack)
			}
			if c.first == "" {
				c.first = "V=v"
			}

			var first, second Options
			if err := deploy(&first, c.first); err != nil {
				t.Fatal(err)
			}

			second.known = first.noted()
			if c.only != "" {
				second.chosen = map[string]bool{c.only: true}
			}
			err := deploy(&second)
			if (err != nil) != c.isRefused || (c.isRefused && !strings.Contains(fmt.Sprint(err), "V is not set")) {
				t.Errorf("got %v, want a refusal: %t", err, c.isRefused)
			}
		})
	}
}

// variableDeploy is a deploy in TestRemovedLine. Without dotEnv there is no .env.
type variableDeploy struct{ dotEnv, shell, origin, only string }

// run checks the deploy against the last one, which may be nil, and returns its plan and all that it prints.
func (d variableDeploy) run(t *testing.T, last *stackPlan) (*stackPlan, string) {
	os.Remove(".env")
	if d.dotEnv != "" {
		if err := os.WriteFile(".env", []byte(d.dotEnv), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stack, err := compose.Load(t.Context(), compose.Source{Stack: "s", Env: strings.Fields(d.shell)})
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	plan := planOver(t, stack, "")
	plan.p.Err = &out
	plan.o.origin, plan.o.files = d.origin, &compose.Project{Stack: stack}
	if d.only != "" {
		plan.o.chosen = map[string]bool{d.only: true}
	}
	if last != nil {
		plan.o.known, plan.o.lastInputs = last.o.noted(), *last.o.nextInputs()
		for _, s := range last.stack.Services {
			plan.have.services[s.Spec.Name] = swarm.Service{Spec: s.Spec}
		}
	}

	if err := errors.Join(plan.o.checkVariables(plan.p, stack), plan.checkGaps()); err != nil {
		fmt.Fprintln(&out, "error:", err)
	}
	return plan, out.String()
}

func TestRemovedLine(t *testing.T) {
	const (
		withDefault, bare, inEnvFile = "environment: ['LEVEL=${V:-info}']", "environment: [V]", "env_file: bare.env"

		applied = "Variable V is no longer in .env, so the stack does without it\n"
		refused = "error: compose.yaml:1: variable V is not set, but had a value at the last deploy"
		remedy  = ": set it, in .env or the environment, or deploy once with "
	)
	type deploys = []variableDeploy
	set, removed := variableDeploy{dotEnv: "V=v"}, variableDeploy{dotEnv: "# V=v"}

	for name, c := range map[string]struct {
		keys    string
		deploys deploys
		want    string
	}{
		"a default":              {withDefault, deploys{set, removed}, applied},
		"a name without a value": {bare, deploys{set, removed}, applied},
		"a service's env file":   {inEnvFile, deploys{set, removed}, applied},
		"the deploy after that":  {bare, deploys{set, removed, {origin: "ci"}}, ""},
		"after another service":  {withDefault, deploys{set, {dotEnv: "#", only: "b"}, removed}, applied},

		"a missing file": {
			withDefault, deploys{set, {}}, refused + ", from .env" + remedy + "V=info to use its default\n",
		},
		"another checkout": {
			bare, deploys{set, {dotEnv: "# V=v", origin: "ci"}},
			refused + ", from .env in another checkout" + remedy + "V= to do without it\n",
		},
		"the shell": {
			bare, deploys{{dotEnv: "V=v", shell: "V=shell"}, removed}, refused + remedy + "V= to do without it\n",
		},
		"the remedy":                 {withDefault, deploys{{shell: "V=v"}, {shell: "V=info"}, {}}, ""},
		"the remedy for one service": {bare, deploys{{shell: "V=v"}, {shell: "V=", only: "a"}, {}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			files := "services: {a: {image: a, " + c.keys + "}, b: {image: b}}"
			err := errors.Join(os.WriteFile("compose.yaml", []byte(files), 0o600),
				os.WriteFile("bare.env", []byte("V"), 0o600))
			if err != nil {
				t.Fatal(err)
			}

			var last *stackPlan
			var got string
			for _, d := range c.deploys {
				last, got = d.run(t, last)
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestWayBackRestoresTheRecord(t *testing.T) {
	first := state.StackRecord{Defaults: 5, Noted: []string{"a"}, Inputs: &state.StackInputs{Files: []string{"a.yaml"}}}
	second := state.StackRecord{Defaults: 6, Noted: []string{variableEntry("TAG")}, Inputs: &state.StackInputs{}}
	history := []state.Deploy{
		{Number: 1, Record: &first, Commit: "515f1fd3"},
		{Number: 2, Record: &second, Run: &state.DeployRun{Undone: true, Previous: 1}},
	}

	if d := cmp.Diff(first, presentRecord(history)); d != "" {
		t.Errorf("after an undo (-want +got):\n%s", d)
	}
	if d := cmp.Diff(*first.Inputs, rememberedInputs(history)); d != "" {
		t.Errorf("the files after an undo (-want +got):\n%s", d)
	}

	plan := planOver(t, loadServices(t, "a: {image: a}"), "")
	plan.history, plan.restores = history, &history[0]
	want := first
	want.Defaults = second.Defaults
	if d := cmp.Diff(&want, plan.record()); d != "" || plan.commit() != "515f1fd3" {
		t.Errorf("a rollback has the commit %q, and the record (-want +got):\n%s", plan.commit(), d)
	}
}
