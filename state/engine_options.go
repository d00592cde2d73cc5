package state

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// Some engines lack options of a task. A node reports those among its plugins. The scheduler then keeps tasks that need
// one away, and `deploy` refuses a service that no node could run. NoLimit reports limits in the same way.

// MissingOption is an option that an engine may lack. Its value is stored in the descriptions of nodes.
type MissingOption string

const (
	// MissingSubpath is mounting a part of a volume.
	MissingSubpath MissingOption = "subpath"
	// MissingStartInterval is the interval of health checks while a task starts.
	MissingStartInterval MissingOption = "start_interval"
)

// Entry returns the entry in a node's list of plugins that reports the gap.
func (g MissingOption) Entry() swarm.PluginDescription {
	return swarm.PluginDescription{Type: "MeshswarmLacks", Name: string(g)}
}

// In reports whether a node has the gap.
func (g MissingOption) In(d *swarm.NodeDescription) bool {
	return slices.Contains(d.Engine.Plugins, g.Entry())
}

// Option returns the name of the option in messages.
func (g MissingOption) Option() string {
	if g == MissingSubpath {
		return "subpaths of volumes"
	}
	return "the start interval of health checks"
}

// Engines returns the engines that have the option, for messages.
func (g MissingOption) Engines() string {
	if g == MissingSubpath {
		return "the built-in engine or Docker 26"
	}
	return "the built-in engine, Podman or Docker 25"
}

// OptionsNeeded returns the gaps that would keep a container from running. The spec may be nil.
func OptionsNeeded(s *swarm.ContainerSpec) (gaps []MissingOption) {
	if s == nil {
		return nil
	}
	if slices.ContainsFunc(s.Mounts, NeedsSubpath) {
		gaps = append(gaps, MissingSubpath)
	}
	if h := s.Healthcheck; h != nil && h.StartInterval != 0 {
		gaps = append(gaps, MissingStartInterval)
	}
	return gaps
}

// IgnoredWarning returns the warning for a service that runs without some options of EffectiveSpec.
func IgnoredWarning(service string, options []string) string {
	where := "on the built-in engine"
	if slices.ContainsFunc(options, IsDispensable) {
		where = "on some or all of its nodes"
	}
	_, remedy := ExplainIgnored(options)
	return fmt.Sprintf("%s, service %s runs without %s: %s", where, service, strings.Join(options, ", "), remedy)
}

// NeedsSubpath reports whether only an engine with subpaths can make a mount.
func NeedsSubpath(m mount.Mount) bool {
	return m.VolumeOptions != nil && m.VolumeOptions.Subpath != "" && !CanBindSubpath(m)
}

// CanBindSubpath reports whether a bind mount can stand in for the subpath of a mount. That is so for a single file of
// a project. A task could replace a directory with a link, which the engine would follow on the node.
func CanBindSubpath(m mount.Mount) bool {
	return IsSeededFile(m) && path.Dir(m.VolumeOptions.Subpath) == "."
}
