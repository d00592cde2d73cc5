package project

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestDeployersTimeZone(t *testing.T) {
	for name, tt := range map[string]struct {
		down bool
		want string
	}{
		"a file that no node has is left out": {want: "/etc/localtime"},
		"a silent node may have it":           {down: true, want: "/etc/localtime /etc/timezone"},
	} {
		t.Run(name, func(t *testing.T) {
			d := deploy{deployer: true, down: tt.down, has: "/etc/localtime",
				services: a("'/etc/localtime:/l:ro', '/etc/timezone:/t:ro'")}
			stack, text := d.run(t, nil)
			var sources []string
			for _, m := range stack.Services[0].Spec.TaskTemplate.ContainerSpec.Mounts {
				sources = append(sources, m.Source)
				if !api.ReadsTimeZone(m) || m.BindOptions != nil {
					t.Errorf("the managers would refuse %+v", m)
				}
			}
			isExplained := strings.Contains(text, "no node has /etc/timezone, so it is not mounted")
			if strings.Join(sources, " ") != tt.want || isExplained == tt.down {
				t.Errorf("it mounts %v:\n%s", sources, text)
			}
		})
	}
}
