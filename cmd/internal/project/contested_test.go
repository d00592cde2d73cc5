package project

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

const laptopPath = "/home/ada/shop/data"

// boundByDocker returns the stack that Docker's command makes of ./data:/d.
func boundByDocker(t *testing.T) *compose.Stack {
	stack, _ := deploy{services: a("'" + laptopPath + ":/d'")}.run(t, nil)
	return stack
}

func TestContestedPath(t *testing.T) {
	const volume, directory = "a: s_data@/d;", "a: " + laptopPath + "@/d;"
	for name, c := range map[string]struct {
		now  deploy
		want []string
	}{
		"no directory": {want: []string{"gets its volume s_data back", volume}},
		"an empty directory": {now: deploy{has: laptopPath + "/"},
			want: []string{"error:", "volume s_data", "the empty directory " + laptopPath}},
		"a directory with files": {now: deploy{has: laptopPath}, want: []string{"error:", "has files on node node1",
			"source: ./data, target: /d, x-mount: volume", "source: " + laptopPath + ", target: /d, x-mount: node"}},
		"a node is down": {now: deploy{down: true}, want: []string{"error:", "may have files on node node2"}},
		"x-mount: volume": {now: deploy{has: laptopPath, services: a(long("./data", "volume"))},
			want: []string{volume}},
		"x-mount: node": {now: deploy{has: laptopPath, services: a(long(laptopPath, "node"))},
			want: []string{directory}},
	} {
		t.Run(name, func(t *testing.T) {
			if c.now.services == "" {
				c.now.services = a("'./data:/d'")
			}
			c.now.labelled = "./data"
			stack, got := c.now.run(t, boundByDocker(t))
			for _, want := range c.want {
				if !strings.Contains(got, want) {
					t.Fatalf("%q is missing:\n%s", want, got)
				}
			}
			if c.want[0] == "error:" {
				return
			}
			_, text := c.now.run(t, stack)
			if !strings.Contains(text, c.want[len(c.want)-1]) {
				t.Errorf("the next deploy has:\n%s", text)
			}
		})
	}
}

// TestReplacedVolumeIsLabelled: the leader accepts the directory only with the label, which goes when the volume is
// back.
func TestReplacedVolumeIsLabelled(t *testing.T) {
	stack, _ := deploy{services: a("'./data:/d'")}.run(t, nil)
	for i, step := range []struct {
		volumes string
		kind    mount.Type
		label   string
	}{
		{long("./data", "node"), mount.TypeBind, "/d"},
		{long("./data", "node"), mount.TypeBind, "/d"},
		{"'./data:/d'", mount.TypeBind, "/d"},
		{long("./data", "volume"), mount.TypeVolume, ""},
	} {
		var text string
		stack, text = deploy{labelled: "./data", services: a(step.volumes)}.run(t, stack)
		spec := stack.Services[0].Spec
		kind, label := spec.TaskTemplate.ContainerSpec.Mounts[0].Type, spec.Labels[state.LabelReplaceVolume]
		if kind != step.kind || label != step.label || strings.Contains(text, "error:") {
			t.Fatalf("deploy %d has a %s mount and the label %q:\n%s", i+2, kind, label, text)
		}
	}
}
