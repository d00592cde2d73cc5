package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestNoteLocalMounts(t *testing.T) {
	stack := &compose.Stack{Files: []string{"/src/shop/compose.yaml"}, Services: make([]compose.Service, 1)}
	stack.Services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{
		{Type: mount.TypeBind, Source: "/src/shop/Caddyfile"}, {Type: mount.TypeBind, Source: "/src/shopping"},
		{Type: mount.TypeBind, Source: "/etc/localtime"},
	}}
	for host, want := range map[string]int{"ssh://node1": 1, "unix:///run/node.sock": 0} {
		var said strings.Builder
		p := &command.Program{Host: host, Err: &said}
		noteLocalMounts(p, stack)
		if got := said.String(); strings.Count(got, "`configs:`") != want || strings.Count(got, "Caddyfile") != want {
			t.Errorf("%s: %q", host, got)
		}
	}
}
