package scope

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

const volumesKey = "volumes"

func (c *Checker) mountUses(s *swarm.ServiceSpec) (uses []use) {
	for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
		switch m.Type {
		case mount.TypeTmpfs:
			uses = append(uses, tmpfsUses(m)...)
		case mount.TypeVolume:
			uses = append(uses, c.volumeUse(m, s), c.singleFileUse(m))
			for _, u := range innerLabelUses(volumesKey, pointer.Value(m.VolumeOptions).Labels, onVolume, s) {
				u.item = m.Target
				uses = append(uses, u)
			}
		case mount.TypeBind, "":
			uses = append(uses, bindUse(m, s))
		default:
			uses = append(uses, mountPrivilege(m, s, "the "+string(m.Type)+" volume "+m.Source))
		}
	}
	return append(uses, c.linkedUses(s)...)
}

func tmpfsUses(m mount.Mount) (uses []use) {
	for _, option := range pointer.Value(m.TmpfsOptions).Options {
		if len(option) > 0 && !freeTmpfsOption.MatchString(option[0]) {
			uses = append(uses, privilege("tmpfs", m.Target, "the tmpfs option "+option[0], option))
		}
	}
	return uses
}

// bindUse returns the use of a node's path. Only reading the node's time zone is free, unless a node that lacks the
// file would create a directory in its place.
func bindUse(m mount.Mount, s *swarm.ServiceSpec) use {
	u := mountPrivilege(m, s, "the node's path "+m.Source)
	switch {
	case !api.ReadsTimeZone(m):
		if slices.Contains(api.TimeZoneFiles, m.Source) && !m.ReadOnly {
			u.why += ": add :ro"
		}
	case pointer.Value(m.BindOptions).CreateMountpoint:
		u.why, u.leadsOut = u.why+" if nodes may create it: set bind.create_host_path to false", false
	default:
		return use{}
	}
	return u
}

// mountPrivilege returns the use of a mount that needs an admin. A deployer may keep it only with the same source,
// target and options.
func mountPrivilege(m mount.Mount, s *swarm.ServiceSpec, what string) use {
	bind, volume := pointer.Value(m.BindOptions), pointer.Value(m.VolumeOptions)
	bind.CreateMountpoint = false // it depends on the machine that deploys
	driver := pointer.Value(volume.DriverConfig)
	var inputs strings.Builder
	inputs.WriteString(m.Source + m.Target)
	for _, value := range driver.Options {
		inputs.WriteString(value)
	}
	return privilege(volumesKey, m.Target, what,
		[]any{m.Source, m.Target, m.ReadOnly, bind, volume.Subpath, driver, projectUse(m),
			templateInputs(inputs.String(), s)})
}

// projectUse returns the labels for which a node writes a project's files into a volume, even for a read-only mount.
func projectUse(m mount.Mount) []any { return []any{state.ProjectPath(m), state.IsSeeded(m)} }

// isPlain reports whether a mount has an ordinary volume on a node's own disk, under a fixed name or none.
func isPlain(m mount.Mount) bool {
	driver := pointer.Value(pointer.Value(m.VolumeOptions).DriverConfig)
	isLocal := driver.Name == "" || driver.Name == "local"
	onOwnDisk := isLocal && len(driver.Options) == 0
	return m.Type == mount.TypeVolume && onOwnDisk && !isTemplate(m.Source)
}

func (c *Checker) volumeUse(m mount.Mount, s *swarm.ServiceSpec) use {
	switch {
	case isTemplate(m.Source):
		return mountPrivilege(m, s, "the template in the volume name "+m.Source)
	case !isPlain(m):
		return mountPrivilege(m, s, "the driver or driver_opts of volume "+m.Source)
	case m.Source == "":
		return use{}
	}
	u := use{key: volumesKey, item: m.Target, what: "the volume " + m.Source, why: c.checkVolume(m.Source, stackOf(s)),
		id:     identity(state.KindVolume, m.Source, m.ReadOnly, pointer.Value(m.VolumeOptions).Subpath, projectUse(m)),
		shared: true}
	u.leadsOut = u.why != "" && c.isOthersVolume(m.Source)
	return u
}

// firstSubpathDocker is the first version of Docker that mounts a part of a volume itself. Podman's are all lower.
const firstSubpathDocker = 26

// singleFileUse returns the use of a mount of a single project file from a volume. If the engine cannot mount subpaths,
// the node bind-mounts the file's path, so a task that replaced the file with a symbolic link could reach any path on
// the node.
func (c *Checker) singleFileUse(m mount.Mount) use {
	if !state.IsSeededFile(m) {
		return use{}
	}
	lacksSubpaths := func(n *state.Node) bool {
		major, _, _ := strings.Cut(n.Description.Engine.EngineVersion, ".")
		number, err := strconv.Atoi(major)
		return err == nil && number < firstSubpathDocker && state.RuntimeOf(&n.Description).Name == ""
	}
	if filepath.IsLocal(m.VolumeOptions.Subpath) && !slices.ContainsFunc(c.v.Nodes(), lacksSubpaths) {
		return use{}
	}
	u := privilege(volumesKey, m.Target, "the writable single file "+state.ProjectPath(m),
		[]string{m.Source, m.VolumeOptions.Subpath})
	u.why += " while a node runs Podman, or Docker before 26: add :ro, or mount its directory"
	return u
}

// linkedUses returns the uses of the volumes in state.LabelLinkedVolumes, on whose node the service asks to run.
func (c *Checker) linkedUses(s *swarm.ServiceSpec) (uses []use) {
	isSeparator := func(r rune) bool { return r == ',' || r == ' ' }
	for _, name := range strings.FieldsFunc(s.Labels[state.LabelLinkedVolumes], isSeparator) {
		if !c.ours.has(state.KindVolume, name) {
			uses = append(uses, use{key: "deploy.labels", item: state.LabelLinkedVolumes, what: "the volume " + name,
				why: c.checkVolume(name, stackOf(s)), id: identity(state.LabelLinkedVolumes, name), shared: true})
		}
	}
	return uses
}

// nodesName matches the names that nodes give to versions and forks of volumes, and to kept unnamed volumes.
var nodesName = lazyregexp.New(`\.(copy|fork|unnamed)-|-fork-[0-9]{8}`)

// checkVolume returns why a stack cannot mount the volume of this name, or "".
func (c *Checker) checkVolume(name, stack string) string {
	if c.ours.has(kindDevice, name) {
		return "has a driver or driver_opts, so mounting it in another way " + needsAdmin
	}
	if owner := c.ownerOf(state.KindVolume, name); c.scope.HasStack(owner) {
		return ""
	} else if owner != "" {
		return notYours
	}
	if !hasPrefix(name, stack) {
		return "does not belong to your stacks, and the name of a new one " + needsPrefix(stack)
	}
	if c.others.has(state.KindVolume, name) {
		return notYours
	}
	exists := len(c.duplicates(name)) > 0 || isStored(c.v, name) || nodesName.MatchString(name)
	if exists && !c.isLeftover(name) {
		return notYours
	}
	return ""
}

// duplicates returns the volumes of this name on all nodes.
func (c *Checker) duplicates(name string) (duplicates []api.SwarmVolume) {
	for _, v := range c.engines() {
		if strings.EqualFold(v.Name, name) {
			duplicates = append(duplicates, v)
		}
	}
	return duplicates
}

// isLeftover reports whether a volume was created by a stack of the scope before that stack had a deployer. The
// volume's stack label must say so on each node that has it.
func (c *Checker) isLeftover(name string) bool {
	duplicates := c.duplicates(name)
	for _, v := range duplicates {
		if !c.owns(v.Labels) || hasDevice(v) {
			return false
		}
	}
	return len(duplicates) > 0
}

// hasDevice reports whether a volume may be something other than a directory of its own.
func hasDevice(v api.SwarmVolume) bool { return v.Driver != "local" || len(v.Options) > 0 }

// isOthersVolume reports whether a volume is known to hold something that is not the scope's.
func (c *Checker) isOthersVolume(name string) bool {
	for _, v := range c.duplicates(name) {
		if hasDevice(v) || (v.Labels[state.LabelStack] != "" && !c.owns(v.Labels)) {
			return true
		}
	}
	return c.ownerOf(state.KindVolume, name) != "" || c.others.has(state.KindVolume, name)
}

// mayAdoptUnnamed reports whether a new service may have this name. It would inherit the unnamed volumes that nodes
// keep under that name, so they must belong to the scope.
func (c *Checker) mayAdoptUnnamed(service string) bool {
	if owner := c.ownerOf(state.KindService, service); owner != "" {
		return c.scope.HasStack(owner)
	}
	for _, name := range unnamedVolumes(c.v, service) {
		if !c.isLeftover(name) {
			return false
		}
	}
	return true
}

// OwnsVolume reports whether any service of a stack may mount a volume.
func (c *Checker) OwnsVolume(name, stack string) bool { return c.checkVolume(name, stack) == "" }
