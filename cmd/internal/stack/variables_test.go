package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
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
		"after a default": {files: "services: {a: {image: a, user: '${U:-u}${V}'}}", isRefused: true},
		"an anchor":       {files: "x-a: &a {user: $V}\nservices: {a: {<<: *a, image: a}}", isRefused: true},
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
				return o.checkVariables(stack)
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
