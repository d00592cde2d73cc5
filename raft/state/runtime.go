package state

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// GVisor names the runtime that gives each container a kernel of its own, in LabelRuntime and in Runtime.
const GVisor = "gvisor"

// TaskLabels are the labels of a service that become labels of its containers, where they may also be written. They
// wait for level 3, at least: version 0.2 would ignore them.
var TaskLabels = []string{
	LabelRuntime, LabelOwner, LabelPreStart, LabelPostStart, LabelPreStop, LabelSecretEnv, LabelSwap, LabelSwappiness,
}

// TaskSpecOf returns the spec that a service's tasks follow: its template, with its TaskLabels on the container. So a
// change of these is a new revision.
func TaskSpecOf(s *swarm.ServiceSpec) swarm.TaskSpec {
	t := s.TaskTemplate
	for _, key := range TaskLabels {
		if value, ok := s.Labels[key]; ok && t.ContainerSpec != nil {
			c := *t.ContainerSpec
			c.Labels = map[string]string{}
			maps.Copy(c.Labels, t.ContainerSpec.Labels)
			c.Labels[key], t.ContainerSpec = value, &c
		}
	}
	return t
}

// Revision returns the revision of the service's present spec.
func (s *Service) Revision() *Revision {
	return &Revision{
		ServiceID: s.ID, SpecVersion: s.SpecVersion, Spec: TaskSpecOf(&s.Spec), Endpoint: s.Spec.EndpointSpec,
	}
}

var ownerForm = regexp.MustCompile(`^\d+(:\d+)?$`)

// CheckTaskLabels returns an error if one of TaskLabels has a value without a meaning.
func CheckTaskLabels(labels map[string]string) error {
	for _, key := range []string{LabelPreStart, LabelPostStart, LabelPreStop} {
		if _, err := ParseHooks(labels, key); err != nil {
			return err
		}
	}
	if value, ok := labels[LabelRuntime]; ok && value != GVisor {
		return fmt.Errorf("%s=%q: must be %q; without the label, tasks have their node's runtime",
			LabelRuntime, value, GVisor)
	}
	tooLarge := func(id string) bool {
		_, err := strconv.ParseInt(id, 10, 32)
		return err != nil
	}
	value, ok := labels[LabelOwner]
	if ok && (!ownerForm.MatchString(value) || slices.ContainsFunc(strings.Split(value, ":"), tooLarge)) {
		return fmt.Errorf("%s=%q: must be UID or UID:GID in numbers, such as 999:999", LabelOwner, value)
	}
	_, err := ParseSwap(labels)
	return err
}

// WantsGVisor reports whether the tasks of a revision's spec must run in gVisor.
func WantsGVisor(spec *swarm.TaskSpec) bool {
	return spec.ContainerSpec != nil && spec.ContainerSpec.Labels[LabelRuntime] == GVisor
}

// Types of the entries in a node's list of plugins that contain its Runtime.
const (
	pluginRuntime    = "MeshswarmRuntime"
	pluginRuntimeWhy = "MeshswarmRuntimeWhy"
	pluginCanRun     = "MeshswarmCanRun"
	pluginLocks      = "MeshswarmLocks"
	pluginOldLocks   = "MeshswarmOldLocks"
	pluginMaxUlimit  = "MeshswarmMaxUlimit"
)

// Runtime is how a node's built-in engine runs containers. It is empty for other engines.
type Runtime struct {
	// Name is GVisor, "gvisor-landlock", "gvisor-unconfined", "native", "crun" or "runc". Why says, for people, how the
	// node came to it.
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

// IsRuntimePlugin reports whether an entry is one of Runtime.Plugins, SharedLocks or MaxUlimits.
func IsRuntimePlugin(p swarm.PluginDescription) bool {
	return slices.Contains([]string{
		pluginRuntime, pluginRuntimeWhy, pluginCanRun, pluginLocks, pluginOldLocks, pluginMaxUlimit,
	}, p.Type)
}

// engineOf02 matches the version of a built-in engine of 0.2, which tells its runtime only there.
var engineOf02 = regexp.MustCompile(`^meshswarm-.*?(?: \((crun|runc)\))?$`)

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
	if r.Name != "" {
		return r
	}
	switch m := engineOf02.FindStringSubmatch(d.Engine.EngineVersion); {
	case m == nil:
		return Runtime{}
	case m[1] == "":
		return Runtime{Name: GVisor, CanGVisor: true}
	default:
		return Runtime{Name: m[1]}
	}
}

// InGVisor reports whether a task of a revision's spec runs in gVisor on a node.
func InGVisor(spec *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return WantsGVisor(spec) || strings.HasPrefix(RuntimeOf(d).Name, GVisor)
}

// OldLocksStatus is a key in the status of gVisor in the built-in engine's description. Its value has the IDs of the
// tasks for SharedLocks, separated by spaces.
const OldLocksStatus = "tasks-with-old-locks"

// maxOldLocks bounds the size of a node's description.
const maxOldLocks = 256

// SharedLocks returns the entries for a node's list of plugins which say that file locks hold between its tasks in
// gVisor. The exceptions are the tasks that still run in the gVisor of 0.3 or earlier. If those are too many to list,
// the node makes no such promise.
func SharedLocks(except []string) []swarm.PluginDescription {
	if len(except) > maxOldLocks {
		return nil
	}
	out := []swarm.PluginDescription{{Type: pluginLocks, Name: GVisor}}
	for _, id := range slices.Sorted(slices.Values(except)) {
		out = append(out, swarm.PluginDescription{Type: pluginOldLocks, Name: id})
	}
	return out
}

// PrivateLocks reports whether the file locks of a task on a node hold only inside that task, as in the gVisor of 0.3
// and earlier. The ID is empty for a task that does not exist yet.
func PrivateLocks(id string, spec *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	has := func(kind, name string) bool {
		return slices.Contains(d.Engine.Plugins, swarm.PluginDescription{Type: kind, Name: name})
	}
	return InGVisor(spec, d) && (!has(pluginLocks, GVisor) || has(pluginOldLocks, id))
}

// socketPath matches sockets, and the default folders of nodes' sockets, which have no data.
var socketPath = regexp.MustCompile(`\.sock$|^(/var)?/run(/user/\d+)?/meshswarm/?$`)

// WritableMounts returns the volumes and bind mounts through which tasks can write files that other tasks may see.
func WritableMounts(spec *swarm.TaskSpec) (out []mount.Mount) {
	if spec.ContainerSpec == nil {
		return nil
	}
	for _, m := range spec.ContainerSpec.Mounts {
		if outlivesTask(m) && !(m.Type == mount.TypeBind && socketPath.MatchString(m.Source)) {
			out = append(out, m)
		}
	}
	return out
}

// TaskStopsFirst reports whether a task of the spec old, on a node, must have stopped before its replacement of the
// spec next starts, whatever the update's order: one of them writes to a mount, and has PrivateLocks.
func TaskStopsFirst(id string, old, next *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return len(WritableMounts(old)) > 0 && PrivateLocks(id, old, d) ||
		len(WritableMounts(next)) > 0 && PrivateLocks("", next, d)
}

// StopsFirst is TaskStopsFirst for a task that the node's present version has started.
func StopsFirst(old, next *swarm.TaskSpec, d *swarm.NodeDescription) bool {
	return TaskStopsFirst("", old, next, d)
}

// WhyInTheWay tells users why a start-first update has stopped a task first.
const WhyInTheWay = "a task stops first where it holds the host-mode port or the resources that the new one needs"

// WhyStopsFirst tells users about TaskStopsFirst. Managers of 0.3 look for these words in the status of updates.
const WhyStopsFirst = "tasks that write to a volume or folder in gVisor stop first, because its file locks do not " +
	"hold between tasks"

// Limit is a kind of limit that a task may have.
type Limit string

// The kinds of limits, with the names of the kernel's controllers.
const (
	LimitMemory Limit = "memory"
	LimitCPU    Limit = "cpu"
	LimitPids   Limit = "pids"
)

// pluginNoLimit is the type of entries in a node's list of plugins, one for each kind of limit that the node's engine
// cannot enforce. A node without any can enforce all, or is too old to report it.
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

// LoweredUlimits returns the ulimits of a task that a node replaces with its own, because those are lower.
func LoweredUlimits(spec *swarm.TaskSpec, d *swarm.NodeDescription) (all []Obstacle) {
	if spec.ContainerSpec == nil || InGVisor(spec, d) {
		return nil
	}
	for _, u := range spec.ContainerSpec.Ulimits {
		for _, p := range d.Engine.Plugins {
			name, text, _ := strings.Cut(p.Name, "=")
			most, err := strconv.ParseUint(text, 10, 64)
			if p.Type == pluginMaxUlimit && err == nil && u != nil && u.Name == name && uint64(u.Hard) > most {
				all = append(all, Obstacle{Kind: LacksUlimit, Name: name, Most: most})
			}
		}
	}
	return all
}

// NoSysctl is an entry for a node's list of plugins: its built-in engine has found that the network namespace of a task
// has no such sysctl.
func NoSysctl(name string) swarm.PluginDescription {
	return swarm.PluginDescription{Type: "MeshswarmNoSysctl", Name: name}
}

// builtinLogOptions are the log options that the built-in engine accepts.
var builtinLogOptions = strings.Fields(
	"max-size max-file compress env env-regex labels labels-regex max-buffer-size mode tag")

// EffectiveSpec returns a revision's spec without the options that a node's built-in engine refuses, but accepted in
// 0.2, and their sorted names. Nodes run this spec, so that stored services keep starting. Managers refuse to add such
// options to a service. Swap settings that the node's engine cannot apply are left out, too, whichever engine it is.
// The argument is not modified.
func EffectiveSpec(spec swarm.TaskSpec, d *swarm.NodeDescription) (_ swarm.TaskSpec, ignored []string) {
	spec, ignored = withoutSwap(spec, d)
	if spec.ContainerSpec == nil || RuntimeOf(d).Name == "" {
		return spec, ignored
	}
	ignore := func(unsupported bool, kind, name string) bool {
		if unsupported {
			ignored = append(ignored, kind+" "+name)
		}
		return unsupported
	}
	c, gVisor := new(*spec.ContainerSpec), InGVisor(&spec, d)
	spec.ContainerSpec, c.Mounts, c.Sysctls = c, slices.Clone(c.Mounts), maps.Clone(c.Sysctls)
	maps.DeleteFunc(c.Sysctls, func(name, _ string) bool {
		lacks := gVisor || name == "kernel.domainname"
		if strings.HasPrefix(name, "net.") {
			lacks = OwnNetworkOf(&spec) == "host" || slices.Contains(d.Engine.Plugins, NoSysctl(name))
		}
		return ignore(lacks || strings.Contains(name, "/"), "sysctl", name)
	})
	for i, m := range c.Mounts {
		if o := m.BindOptions; o != nil &&
			ignore(strings.HasSuffix(string(o.Propagation), "shared"), "shared propagation of", m.Target) {
			c.Mounts[i].BindOptions = new(*o)
			c.Mounts[i].BindOptions.Propagation = ""
		}
	}
	if p := c.Privileges; p != nil {
		c.Privileges = new(*p)
		if l := p.SELinuxContext; l != nil && ignore(l.User+l.Role+l.Type+l.Level != "", "SELinux", "labels") {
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
