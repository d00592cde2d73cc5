package executor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/usage"
	"github.com/meshswarm/meshswarm/state"
)

// pluginTypes are Swarm's words for what an engine's managed plugins can do.
var pluginTypes = map[string]string{
	"volumedriver":  "Volume",
	"networkdriver": "Network",
	"logdriver":     "Log",
	"authz":         "Authorization",
}

// plugins lists what the engine has, in Swarm's form: its drivers and old plugins by name, managed plugins by name and
// tag.
func (ec *engineClient) plugins(ctx context.Context, info system.Info) []swarm.PluginDescription {
	var out []swarm.PluginDescription
	add := func(kind string, names ...string) {
		for _, n := range names {
			out = append(out, swarm.PluginDescription{Type: kind, Name: n})
		}
	}
	add("Volume", info.Plugins.Volume...)
	add("Network", "overlay") // the node's own, whatever the engine says
	add("Network", info.Plugins.Network...)
	add("Authorization", info.Plugins.Authorization...)
	add("Log", info.Plugins.Log...)
	for _, l := range missingLimits(info) {
		out = append(out, state.NoLimit(l))
	}
	if hasSwap() { // without it, every task stays within its swap limit
		out = append(out, missingSwapLimits(Engine{Info: info})...)
	}
	// Engines that are not Docker's have no managed plugins.
	managed, err := ec.api.PluginList(ctx, filters.NewArgs(filters.Arg("enabled", "true")))
	if err != nil {
		ec.log.Debug("list the engine's plugins", "err", err)
	}
	for _, p := range managed {
		for _, t := range p.Config.Interface.Types {
			if kind := pluginTypes[t.Capability]; p.Enabled && t.Prefix == "docker" && kind != "" {
				add(kind, p.Name)
			}
		}
	}
	slices.SortFunc(out, func(a, b swarm.PluginDescription) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	})
	return slices.Compact(out)
}

// hasSwap reports whether the machine has swap space.
var hasSwap = func() bool {
	var machine unix.Sysinfo_t
	return unix.Sysinfo(&machine) != nil || machine.Totalswap > 0
}

// missingSwapLimits returns the entries for the swap settings that the engine would discard or refuse. Only control
// groups of version 1 have a swappiness.
func missingSwapLimits(info Engine) (out []swarm.PluginDescription) {
	if !info.SwapLimit {
		out = append(out, state.NoLimit(state.LimitSwap))
	}
	if !info.MemoryLimit || info.CgroupVersion == "2" || info.Builtin() {
		out = append(out, state.NoLimit(state.LimitSwappiness))
	}
	return out
}

// podmanGaps returns the entries for the options that tasks run without in Podman, and none for other engines.
func podmanGaps(info Engine) (out []swarm.PluginDescription) {
	if info.dropsUlimits() {
		out = append(out, state.NoLimit(state.LimitUlimits))
	}
	if info.Podman {
		out = append(out, state.MissingLogDetails.Entry())
	}
	return out
}

// builtinPlugins returns the entries that describe the built-in engine, and none for other engines.
func (ec *engineClient) builtinPlugins(info Engine) []swarm.PluginDescription {
	if !info.Builtin() {
		return nil
	}
	name := filepath.Base(info.DefaultRuntime)
	if name == gVisorRuntime {
		name = state.GVisor
	}
	out := state.Runtime{Name: name, Why: ec.runtimeWhy, CanGVisor: info.hasGVisor()}.Plugins()
	out = append(out, state.MaxUlimits(usage.MaxUlimits(os.DirFS("/")))...) // the engine is in this process
	ec.mu.Lock()
	defer ec.mu.Unlock()
	for _, name := range ec.noSysctls {
		out = append(out, state.NoSysctl(name))
	}
	return out
}

// effectiveSpec returns a task's spec, with the swarm's default log driver, as the engine can run it.
func (ec *engineClient) effectiveSpec(t *state.AssignedTask, info Engine) (_ swarm.TaskSpec, ignored []string) {
	spec, d := t.Spec, swarm.NodeDescription{}
	d.Engine.Plugins = slices.Concat(ec.builtinPlugins(info), missingSwapLimits(info), podmanGaps(info))
	spec.LogDriver = cmp.Or(spec.LogDriver, t.Task.LogDriver)
	return state.EffectiveSpec(spec, &d)
}

// missingSysctl matches an error of the built-in engine. Docker's API carries only its text.
var missingSysctl = lazyregexp.New(`set the sysctl (net\.\S{1,100}): no such file`)

// maxNoSysctls bounds the size of the node's description.
const maxNoSysctls = 64

// noteMissingSysctl returns the sysctl whose absence made a start fail, or "", and records it for the node's
// description. Only a start can tell: a new network namespace has fewer sysctls than the node's own.
func (ec *engineClient) noteMissingSysctl(err error) string {
	m := missingSysctl.FindStringSubmatch(fmt.Sprint(err))
	if m == nil {
		return ""
	}
	ec.mu.Lock()
	defer ec.mu.Unlock()
	if !slices.Contains(ec.noSysctls, m[1]) {
		ec.noSysctls = append(ec.noSysctls[max(0, len(ec.noSysctls)+1-maxNoSysctls):], m[1])
	}
	return m[1]
}
