package state

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/devices"
)

// LabelBesidePaths is a JSON list of paths that a service does not mount, but that the services which share its data
// do. With HabitBinds, the service prefers the nodes that have them: it may start first, and its node then becomes the
// node of all those services. Their devices are listed, too, as devices.Device.Question writes them.
const LabelBesidePaths = "meshswarm-stack.beside-paths"

// BindSource is what a node has found at the source of a bind mount, or of a device.
type BindSource string

// The answers of a node.
const (
	SourcePresent BindSource = "present"
	SourceMissing BindSource = "missing"
	// SourceDoubtful is an empty directory that the node has created for a task, or a path that the node may not look
	// at. A task can try it, but it is no reason to choose the node. A doubtful device is one that tasks cannot use.
	SourceDoubtful BindSource = "doubtful"
)

// RestrictingBinds returns the bind mounts by which HabitBinds restricts a service's tasks with the container c. It
// leaves out directories that any node may create, if a global service writes to them or the service has
// LabelSharedBinds.
func RestrictingBinds(s *swarm.ServiceSpec, c *swarm.ContainerSpec) []mount.Mount {
	return slices.DeleteFunc(PlainBinds(c), func(m mount.Mount) bool {
		creates := m.BindOptions != nil && m.BindOptions.CreateMountpoint
		onePerNode := ModeOf(s.Mode).PerNode() && !m.ReadOnly
		return creates && (onePerNode || s.Labels[LabelSharedBinds] == "true")
	})
}

// PlainBinds returns the bind mounts whose sources are the same path for every task, because they are not templates.
func PlainBinds(c *swarm.ContainerSpec) []mount.Mount {
	return slices.DeleteFunc(Binds(c), func(m mount.Mount) bool { return !isPlainPath(m.Source) })
}

func isPlainPath(p string) bool { return path.IsAbs(p) && !strings.Contains(p, "{{") }

// BesidePaths returns the paths in a service's LabelBesidePaths, and false if the label is not a list of such paths.
func BesidePaths(labels map[string]string) (paths []string, ok bool) {
	text := labels[LabelBesidePaths]
	if text == "" {
		return nil, true
	}
	if json.Unmarshal([]byte(text), &paths) != nil {
		return nil, false
	}
	for i, p := range paths {
		if _, isDevice := devices.OfQuestion(p); isDevice {
			continue
		}
		if !isPlainPath(p) {
			return nil, false
		}
		paths[i] = path.Clean(p)
	}
	return paths, true
}

// WatchedSources returns the paths and devices that all nodes look for on behalf of a service, sorted. They include
// those of its earlier revisions, which a rollback or a restart may need.
func WatchedSources(v View, serviceID string) (paths []string) {
	s := v.Service(serviceID)
	if s == nil {
		return nil
	}
	followsBinds := HabitBinds.In(s.Spec.Labels)
	if followsBinds {
		paths, _ = BesidePaths(s.Spec.Labels)
	}
	for _, r := range v.Revisions(serviceID) {
		for _, d := range devices.Of(&r.Spec) {
			paths = append(paths, d.Question())
		}
		if !followsBinds {
			continue
		}
		for _, m := range PlainBinds(r.Spec.ContainerSpec) {
			paths = append(paths, m.Source)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
