// Package enginegap names the options of a task that some engines lack. A node reports its engine's gaps among its
// plugins. The scheduler then keeps tasks that need one away, and `deploy` refuses a service that no node could run.
//
// Limits that an engine cannot enforce are reported in the same way, by state.NoLimit.
package enginegap

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// Gap is an option that an engine may lack. Its value is stored in the descriptions of nodes.
type Gap string

const (
	// Subpath is mounting a part of a volume.
	Subpath Gap = "subpath"
	// StartInterval is the interval of health checks while a task starts.
	StartInterval Gap = "start_interval"
)

// Entry returns the entry in a node's list of plugins that reports the gap.
func (g Gap) Entry() swarm.PluginDescription {
	return swarm.PluginDescription{Type: "MeshswarmLacks", Name: string(g)}
}

// In reports whether a node has the gap. A node before 0.6 reports none, and rejects the task.
func (g Gap) In(d *swarm.NodeDescription) bool { return slices.Contains(d.Engine.Plugins, g.Entry()) }

// Option returns the name of the option in messages.
func (g Gap) Option() string {
	if g == Subpath {
		return "subpaths of volumes"
	}
	return "the start interval of health checks"
}

// Engines returns the engines that have the option, for messages.
func (g Gap) Engines() string {
	if g == Subpath {
		return "the built-in engine or Docker 26"
	}
	return "the built-in engine, Podman or Docker 25"
}

// Excluding returns the gaps that would keep a container from running. The spec may be nil.
func Excluding(s *swarm.ContainerSpec) (gaps []Gap) {
	if s == nil {
		return nil
	}
	if slices.ContainsFunc(s.Mounts, NeedsSubpath) {
		gaps = append(gaps, Subpath)
	}
	if h := s.Healthcheck; h != nil && h.StartInterval != 0 {
		gaps = append(gaps, StartInterval)
	}
	return gaps
}

// Ignored returns the warning for a service that runs without some options of state.EffectiveSpec.
func Ignored(service string, options []string) string {
	where := "on the built-in engine"
	if slices.ContainsFunc(options, state.IsDispensable) {
		where = "on some or all of its nodes"
	}
	_, remedy := state.ExplainIgnored(options)
	return fmt.Sprintf("%s, service %s runs without %s: %s", where, service, strings.Join(options, ", "), remedy)
}

// NeedsSubpath reports whether only an engine with subpaths can make a mount.
func NeedsSubpath(m mount.Mount) bool {
	return m.VolumeOptions != nil && m.VolumeOptions.Subpath != "" && !CanBind(m)
}

// CanBind reports whether a bind mount can stand in for the subpath of a mount. That is so for a single file of a
// project. A task could replace a directory with a link, which the engine would follow on the node.
func CanBind(m mount.Mount) bool {
	return state.IsSeededFile(m) && path.Dir(m.VolumeOptions.Subpath) == "."
}
