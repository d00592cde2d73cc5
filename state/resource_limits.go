package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// Limit is a kind of limit that a task may have.
type Limit string

// The kinds of limits, with the names of the kernel's controllers.
const (
	LimitMemory Limit = "memory"
	LimitCPU    Limit = "cpu"
	LimitPids   Limit = "pids"
)

// pluginNoLimit is the type of entries in a node's list of plugins, one for each kind of limit that the node's engine
// cannot enforce. A node without any can enforce all.
const pluginNoLimit = "MeshswarmNoLimit"

// NoLimit is an entry for a node's list of plugins: its engine cannot enforce this kind of limit.
func NoLimit(l Limit) swarm.PluginDescription {
	return swarm.PluginDescription{Type: pluginNoLimit, Name: string(l)}
}

// CanLimit reports whether a node can enforce a kind of limit, as far as is known.
func CanLimit(d *swarm.NodeDescription, l Limit) bool {
	return !slices.Contains(d.Engine.Plugins, NoLimit(l))
}

// LimitsOf returns the kinds of limits that tasks with these requirements have.
func LimitsOf(r *swarm.ResourceRequirements) (out []Limit) {
	if r == nil || r.Limits == nil {
		return nil
	}
	for _, l := range []struct {
		kind   Limit
		amount int64
	}{{LimitMemory, r.Limits.MemoryBytes}, {LimitCPU, r.Limits.NanoCPUs}, {LimitPids, r.Limits.Pids}} {
		if l.amount > 0 {
			out = append(out, l.kind)
		}
	}
	return out
}

// MaxUlimits returns the entries for a node's list of plugins that have the highest ulimits of its built-in engine.
func MaxUlimits(most map[string]uint64) (out []swarm.PluginDescription) {
	for _, name := range slices.Sorted(maps.Keys(most)) {
		out = append(out, swarm.PluginDescription{Type: pluginMaxUlimit, Name: fmt.Sprint(name, "=", most[name])})
	}
	return out
}

// LoweredUlimits returns the ulimits of a task that a node lowers to its own maximum.
func LoweredUlimits(spec *swarm.TaskSpec, d *swarm.NodeDescription) (all []Obstacle) {
	if spec.ContainerSpec == nil || InGVisor(spec, d) {
		return nil
	}
	for _, u := range spec.ContainerSpec.Ulimits {
		if u == nil {
			continue
		}
		for _, p := range d.Engine.Plugins {
			name, text, _ := strings.Cut(p.Name, "=")
			if p.Type != pluginMaxUlimit || name != u.Name {
				continue
			}
			if most, err := strconv.ParseUint(text, 10, 64); err == nil && uint64(u.Hard) > most {
				all = append(all, Obstacle{Kind: LacksUlimit, Name: name, Most: most})
			}
		}
	}
	return all
}
