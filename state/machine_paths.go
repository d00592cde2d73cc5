package state

import (
	"path"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// IsWithin reports whether a clean, absolute path is dir or lies below it.
func IsWithin(at, dir string) bool {
	return at == dir || strings.HasPrefix(at, strings.TrimSuffix(dir, "/")+"/")
}

// Overlap reports whether one of two clean, absolute paths contains the other.
func Overlap(a, b string) bool { return IsWithin(a, b) || IsWithin(b, a) }

// Binds returns the task's bind mounts on a node, with clean sources whose templates are filled in.
func (t AssignedTask) Binds(d swarm.NodeDescription) []mount.Mount {
	binds := Binds(t.Spec.ContainerSpec)
	for i, m := range binds {
		binds[i].Source = t.ExpandPath(m.Source, d)
	}
	return binds
}

// ExpandPath fills in the templates of one of the task's paths on a node.
func (t AssignedTask) ExpandPath(at string, d swarm.NodeDescription) string {
	if !strings.Contains(at, "{{") {
		return at
	}

	names := NewPlaceholders(&t.Task, t.ServiceLabels, d.Hostname, d.Platform)
	expanded, _ := names.Expand(at) // a task with a broken template is rejected
	return path.Clean(expanded)
}
