package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// NoSysctl is an entry for a node's list of plugins: its built-in engine has found that the network namespace of a task
// has no such sysctl.
func NoSysctl(name string) swarm.PluginDescription {
	return swarm.PluginDescription{Type: "MeshswarmNoSysctl", Name: name}
}

// builtinLogOptions are the log options that the built-in engine accepts.
var builtinLogOptions = strings.Fields(
	"max-size max-file compress env env-regex labels labels-regex max-buffer-size mode tag")

// LimitUlimits stands for all ulimits. LimitsOf does not return it: a task runs without them where it must.
const LimitUlimits Limit = "ulimits"

// optionUlimits is their name among the ignored options of EffectiveSpec.
const optionUlimits = "its ulimits"

// IsDispensable reports whether a service is accepted, with a warning, even if all its nodes ignore this option of
// EffectiveSpec.
func IsDispensable(option string) bool {
	return IsSwapOption(option) || option == optionUlimits || IsLogDetail(option)
}

// EffectiveSpec returns a revision's spec without the options that a node's built-in engine refuses, but accepted in
// 0.2, and their sorted names. Nodes run this spec, so that stored services keep starting. Managers refuse to add such
// options to a service. Swap settings, ulimits and details of logs that the node's engine cannot apply are left out,
// too, whichever engine it is. The argument is not modified.
func EffectiveSpec(spec swarm.TaskSpec, d *swarm.NodeDescription) (_ swarm.TaskSpec, ignored []string) {
	spec, ignored = withoutSwap(spec, d)
	if c := spec.ContainerSpec; c != nil && len(c.Ulimits) > 0 && !CanLimit(d, LimitUlimits) {
		spec.ContainerSpec = new(*c)
		spec.ContainerSpec.Ulimits = nil
		ignored = append(ignored, optionUlimits)
	}
	driver, details := withoutLogDetails(spec.LogDriver, d)
	spec.LogDriver = driver
	ignored = append(ignored, details...)
	if spec.ContainerSpec == nil || RuntimeOf(d).Name == "" {
		return spec, ignored
	}
	ignore := func(unsupported bool, kind, name string) bool {
		if unsupported {
			ignored = append(ignored, kind+" "+name)
		}
		return unsupported
	}
	gVisor := InGVisor(&spec, d)
	c := new(*spec.ContainerSpec)
	c.Mounts = slices.Clone(c.Mounts)
	c.Sysctls = maps.Clone(c.Sysctls)
	spec.ContainerSpec = c
	maps.DeleteFunc(c.Sysctls, func(name, _ string) bool {
		lacks := gVisor || name == "kernel.domainname"
		if strings.HasPrefix(name, "net.") {
			lacks = OwnNetworkOf(&spec) == "host" || slices.Contains(d.Engine.Plugins, NoSysctl(name))
		}
		return ignore(lacks || strings.Contains(name, "/"), "sysctl", name)
	})
	for i, m := range c.Mounts {
		if o := m.BindOptions; o != nil && strings.HasSuffix(string(o.Propagation), "shared") {
			ignored = append(ignored, "shared propagation of "+m.Target)
			c.Mounts[i].BindOptions = new(*o)
			c.Mounts[i].BindOptions.Propagation = ""
		}
	}
	if p := c.Privileges; p != nil {
		c.Privileges = new(*p)
		if l := p.SELinuxContext; l != nil && l.User+l.Role+l.Type+l.Level != "" {
			ignored = append(ignored, "SELinux labels")
			c.Privileges.SELinuxContext = nil
		}
	}
	if l := spec.LogDriver; l != nil && slices.Contains([]string{"", "json-file", "local"}, l.Name) {
		spec.LogDriver = &swarm.Driver{Name: l.Name, Options: maps.Clone(l.Options)}
		maps.DeleteFunc(spec.LogDriver.Options, func(key, _ string) bool {
			return ignore(!slices.Contains(builtinLogOptions, key), "log option", key)
		})
	}
	slices.Sort(ignored)
	return spec, ignored
}
