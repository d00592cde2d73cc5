package project

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// A deploy stops if it would put something else in the place of a volume with data, as after a path was renamed.

// mayHaveData reports whether a volume may have files that no deploy has sent.
func (a *adapter) mayHaveData(volume string) bool { return !a.isPristine(volume) && !a.isEmpty(volume) }

// mayStartAnew reports whether a mount's service has the label that gives up the data at its target.
func (a *adapter) mayStartAnew(b compose.Bind) bool {
	return slices.Contains(state.ReplacedVolumes(a.Service(b.Service).Spec.Labels), path.Clean(b.Target))
}

// labelRemedy says how to make mayStartAnew true.
func (a *adapter) labelRemedy(b compose.Bind) string {
	targets := append(state.ReplacedVolumes(a.Service(b.Service).Spec.Labels), path.Clean(b.Target))
	return fmt.Sprintf("add the label %s=%s under deploy.labels", state.LabelReplaceVolume, strings.Join(targets, ","))
}

// refuseHidden refuses to omit a mount whose volume has data.
func (a *adapter) refuseHidden(b compose.Bind) {
	m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
	if state.ProjectPath(m) != "" && a.mayHaveData(m.Source) && !a.mayStartAnew(b) {
		a.errs = append(a.errs, fmt.Errorf("%sservice %s: %s: without this mount it no longer sees what tasks may "+
			"have written to %s, which stays in volume %s. If it needs none of that, %s", b.At, b.Service, b.Path,
			b.Target, m.Source, a.labelRemedy(b)))
	}
}

// checkAbandoned refuses a place that replaces a volume with data, unless the user has chosen that.
func (a *adapter) checkAbandoned(p *place) error {
	var remedy string
	_, exists := a.volumes[a.volumeName(p.root)]
	switch {
	case p.isVolume() && exists, slices.ContainsFunc(p.binds, a.mayStartAnew):
		return nil
	case p.kind == compose.MountVolume && !a.swarm.ForDeployer:
		remedy = "run `meshswarm volume create " + a.volumeName(p.root) + "`"
	case p.isVolume():
		remedy = a.labelRemedy(p.Bind)
	case p.As != "" || p.chosen:
		return nil
	default:
		remedy = "write " + line(p.Bind, cmp.Or(p.kind, compose.MountNode))
	}

	for _, b := range p.binds {
		m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
		if state.ProjectPath(m) == "" || !a.mayHaveData(m.Source) {
			continue
		}

		keep := "write that path again"
		if p.isVolume() && p.root == p.Path && m.VolumeOptions.Subpath == "" {
			keep = a.renameRemedy(p, m.Source)
		}
		return fmt.Errorf("service %s has its data at %s in volume %s, from %s: %s; to start without the data, %s",
			b.Service, b.Target, m.Source, mountedPath(m), keep, remedy)
	}

	if volume := a.abandonedVolume(); volume != "" && p.root == p.Path {
		return fmt.Errorf("it gets a new volume, and no service mounts %s any more, which has the data of %s. If you "+
			"have renamed that path, %s; otherwise %s", volume, a.volumes[volume], a.renameRemedy(p, volume), remedy)
	}
	return nil
}

// abandonedVolume returns a volume with data whose path the files no longer mount, or "". One that the stack has given
// up in an earlier deploy does not count, except after `stack rm`, when that is not known.
func (a *adapter) abandonedVolume() string {
	for _, name := range slices.Sorted(maps.Keys(a.volumes)) {
		stands := a.volumes[name]
		isOwn := stands != "" && name == a.volumeName(stands)
		isMounted := slices.ContainsFunc(a.places, func(p *place) bool { return p.root == stands })
		isInFiles := isMounted || slices.ContainsFunc(a.Binds, func(b compose.Bind) bool { return b.Path == stands })
		wasInUse := len(a.swarm.Deployed) == 0 || a.isInUse(name)
		if isOwn && !isInFiles && wasInUse && a.mayHaveData(name) {
			return name
		}
	}
	return ""
}

// isInUse reports whether a deployed service mounts a volume. Those of inactive profiles do not count, because the
// files may still give it to them.
func (a *adapter) isInUse(volume string) bool {
	for name, spec := range a.swarm.Deployed {
		mounts := pointer.Value(spec.TaskTemplate.ContainerSpec).Mounts
		mountsIt := slices.ContainsFunc(mounts, func(m mount.Mount) bool { return m.Source == volume })
		if mountsIt && !slices.Contains(a.Inactive, name) {
			return true
		}
	}
	return false
}

// renameRemedy says how the data in a volume gets into the new volume of a place.
func (a *adapter) renameRemedy(p *place, volume string) string {
	if isFile(p.Source) || a.seeded[volume] == state.SeededFile {
		return "write the old path again"
	}

	stop := ""
	if len(a.swarm.Deployed) > 0 {
		stop = "meshswarm stack stop " + a.Name + " && "
	}
	remedy := fmt.Sprintf("take the data along with `%smeshswarm volume export %s | meshswarm volume import %s`", stop,
		volume, a.volumeName(p.root))
	if a.swarm.ForDeployer {
		remedy = "write the old path again, or have an admin " + remedy
	}
	if a.seeded[volume] != "" && p.kind == compose.MountCopy && p.As == "" {
		remedy += ", and write " + line(p.Bind, compose.MountCopy)
	}
	return remedy
}

// mountedPath returns the project path that a mount of a project's volume stands for.
func mountedPath(m mount.Mount) string {
	root, subpath := state.ProjectPath(m), m.VolumeOptions.Subpath
	if subpath == "" || isFileVolume(m) {
		return root
	}
	return root + "/" + subpath
}

// adminOnly ends a remedy that creates or imports a volume, which a deployer may not.
func (a *adapter) adminOnly() string {
	if a.swarm.ForDeployer {
		return " (ask an admin to run that)"
	}
	return ""
}
