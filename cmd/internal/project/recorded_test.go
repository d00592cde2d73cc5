package project

import (
	"os"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

func TestProjectBindsAreRecorded(t *testing.T) {
	for name, c := range map[string]struct {
		volumes, want        string
		isRemote, isDeployer bool
	}{
		"on a node":           {volumes: "./data:/d, './conf:/c:ro', /mnt/media:/m", want: `["~/conf","~/data"]`},
		"a login":             {volumes: "'./.ssh:/s:ro'"},
		"the machine's path":  {volumes: "/mnt/media:/m"},
		"from a laptop":       {volumes: "./data:/d", isRemote: true},
		"left to the manager": {volumes: "./data:/d", isDeployer: true},
	} {
		dir := t.TempDir()
		file := "services: {a: {image: i, volumes: [" + c.volumes + "]}}"
		if err := os.WriteFile(dir+"/c.yml", []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}

		stack, err := compose.Load(t.Context(), compose.Source{
			Files: []string{dir + "/c.yml"}, Stack: "s", Rules: validate.Rules{},
			Machine: compose.Machine{System: "linux", Remote: c.isRemote},
			Adapt: func(p *compose.Project) {
				s := swarmWithPaths(p, "")
				s.ForDeployer = c.isDeployer
				if _, err := Adapt(p, s); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			},
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		got := strings.ReplaceAll(stack.Services[0].Spec.Labels[state.LabelProjectBinds], dir, "~")
		if got != c.want {
			t.Errorf("%s: the label is %s, want %s", name, got, c.want)
		}
	}
}
