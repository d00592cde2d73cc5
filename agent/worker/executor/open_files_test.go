package executor

import (
	"fmt"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/state"
)

func TestRaiseOpenFiles(t *testing.T) {
	own := []*container.Ulimit{{Name: "nofile", Soft: 1, Hard: 2}}
	for name, tt := range map[string]struct {
		info      Engine
		inherited int64
		own       []*container.Ulimit
		want      string
	}{
		"containerd 2":        {inherited: 524288, want: "[nofile=524288:524288]"},
		"no real hard limit":  {inherited: 1 << 30, want: "[nofile=1048576:1073741824]"},
		"the service's limit": {inherited: 524288, own: own, want: "[nofile=1:2]"},
		"Docker's own limit":  {want: "[]"},
		"Podman":              {info: Engine{Podman: true}, inherited: 524288, want: "[]"},
	} {
		c := assemble(Config{Client: podmanAPI(t, nil)}).controller(state.AssignedTask{})
		c.engine.openFiles.Store(&tt.inherited)
		host := &container.HostConfig{Ulimits: tt.own}
		if err := c.raiseOpenFiles(t.Context(), host, tt.info); err != nil || fmt.Sprint(host.Ulimits) != tt.want {
			t.Errorf("%s: %v, %v, want %s", name, host.Ulimits, err, tt.want)
		}
	}
}
