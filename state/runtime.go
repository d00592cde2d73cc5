package state

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// GVisor names the runtime that gives each container a kernel of its own, in LabelRuntime and in Runtime.
const GVisor = "gvisor"

// WantsGVisor reports whether the tasks of a revision's spec must run in gVisor.
func WantsGVisor(spec *swarm.TaskSpec) bool {
	return spec.ContainerSpec != nil && spec.ContainerSpec.Labels[LabelRuntime] == GVisor
}

// Types of the entries in a node's list of plugins that contain its Runtime.
const (
	pluginRuntime    = "MeshswarmRuntime"
	pluginRuntimeWhy = "MeshswarmRuntimeWhy"
	pluginCanRun     = "MeshswarmCanRun"
	pluginLocks      = "MeshswarmLocks"    // only in stored nodes, and in those of 0.7
	pluginOldLocks   = "MeshswarmOldLocks" // only in stored nodes
	pluginMaxUlimit  = "MeshswarmMaxUlimit"
)

// Runtime is how a node's built-in engine runs containers. It is empty for other engines.
type Runtime struct {
	// Name is GVisor, "gvisor-landlock", "gvisor-unconfined", "native", "crun" or "runc". Why tells users how the
	// node has chosen it.
	Name, Why string
	// CanGVisor is set if tasks that ask for gVisor can run there.
	CanGVisor bool
}

// WithoutNamespaces reports whether the runtime is gVisor on a machine that allows no namespaces. That isolates less
// than GVisor.
func (r Runtime) WithoutNamespaces() bool { return strings.HasPrefix(r.Name, GVisor+"-") }

// Plugins returns the entries for a node's list of plugins.
func (r Runtime) Plugins() (out []swarm.PluginDescription) {
	if r.Name != "" {
		out = append(out, swarm.PluginDescription{Type: pluginRuntime, Name: r.Name})
	}
	if r.Why != "" {
		out = append(out, swarm.PluginDescription{Type: pluginRuntimeWhy, Name: r.Why})
	}
	if r.CanGVisor {
		out = append(out, swarm.PluginDescription{Type: pluginCanRun, Name: GVisor})
	}
	return out
}

// IsRuntimePlugin reports whether an entry is one of Runtime.Plugins or MaxUlimits, or was one in a stored node.
func IsRuntimePlugin(p swarm.PluginDescription) bool {
	return slices.Contains([]string{
		pluginRuntime, pluginRuntimeWhy, pluginCanRun, pluginLocks, pluginOldLocks, pluginMaxUlimit,
	}, p.Type)
}

// RuntimeOf reads what Runtime.Plugins returned.
func RuntimeOf(d *swarm.NodeDescription) (r Runtime) {
	for _, p := range d.Engine.Plugins {
		switch p.Type {
		case pluginRuntime:
			r.Name = p.Name
		case pluginRuntimeWhy:
			r.Why = p.Name
		case pluginCanRun:
			r.CanGVisor = r.CanGVisor || p.Name == GVisor
		}
	}
	return r
}

// InGVisor reports whether a task of a revision's spec runs in gVisor on a node.
func InGVisor(spec *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return WantsGVisor(spec) || strings.HasPrefix(RuntimeOf(d).Name, GVisor)
}
