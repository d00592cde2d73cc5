package project

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// isOwn reports whether a place is a project path, and so stands for files of this machine. The user's logins are
// sent only with x-mount.
func (a *adapter) isOwn(p *place) bool {
	if p.InProject() || !p.AtHome {
		return p.InProject()
	}
	return !slices.ContainsFunc(state.Logins, func(name string) bool {
		return isInside("~/"+name, p.Path) || isInside(p.Path, "~/"+name)
	})
}

// isWritten reports whether a service can write to a place. That includes writing through the mount of a directory
// above it.
func (a *adapter) isWritten(p *place) bool {
	if p.writes || namesFile(p) {
		return p.writes
	}
	return slices.ContainsFunc(a.places, func(o *place) bool {
		mayBeVolume := o.kind == "" || o.isVolume()
		return o.writes && mayBeVolume && p.isBelow(o.Path)
	})
}

// byRules returns the kind of a path that the swarm knows nothing of. The paths below it have been decided already.
func (a *adapter) byRules(p *place) (kind string) {
	var volumesBelow []string
	for _, o := range a.places {
		if o.isBelow(p.Path) && o.isVolume() && !isFile(o.Source) {
			volumesBelow = append(volumesBelow, o.Source)
		}
	}
	written := a.isWritten(p)
	needsVolume := written || len(volumesBelow) > 0
	missing := isMissing(p.Source)
	empty := isDir(p.Source) && !hasContent(p.Source, volumesBelow)
	switch {
	case missing && (!needsVolume || looksLikeFile(p.Path, p.Target)):
		p.missing = true
		return compose.MountSend
	case missing, empty && needsVolume:
		return compose.MountVolume
	case written:
		return compose.MountCopy
	}
	return compose.MountSend
}

// checkoutWins reports whether this machine's files are used even if a node has the same path. They are not if the
// node's files may be a program's data.
func (a *adapter) checkoutWins(p *place) bool {
	info, err := os.Stat(p.Source)
	switch {
	case err != nil:
		return false
	case info.IsDir():
		return !a.isWritten(p) && hasContent(p.Source, nil)
	}
	mayBeData := info.Size() == 0 || isDatabase(p.Source)
	return !p.writes || !mayBeData
}

// isOnNode reports whether a path stays a bind mount because a node has it.
func (a *adapter) isOnNode(p *place) bool {
	if a.swarm.nodeWithPath(p.Source) == nil || a.checkoutWins(p) {
		return false
	}
	isEmptyThere := a.swarm.nodeWithFiles(p.Source) == nil
	hasFilesHere := isDir(p.Source) && hasContent(p.Source, nil)
	return !isEmptyThere || !hasFilesHere
}

// adoptVolumes turns existing plain volumes into seeded ones, which receive the checkout's files from now on. It does
// so where x-mount asks for it, and for a volume that was imported for the source tree, whose edits have to reach the
// tasks. Any other gets the files that git tracks. The files already in such a volume count as written by tasks.
func (a *adapter) adoptVolumes() {
	for _, p := range a.places {
		volume := a.volumeName(p.Path)
		stands, exists := a.volumes[volume]
		isForPath := stands == "" || stands == p.Path
		isPlain := exists && isForPath && a.seeded[volume] == ""
		if !isPlain || !isDir(p.Source) {
			continue
		}
		isImported := stands == "" && p.As == ""
		isImportedCode := isImported && p.writes && a.isSourceTree(p.Source)
		isSent := a.Machine.Remote && a.isOwn(p) && a.swarm.nodeWithFiles(p.Source) == nil
		isNewCode := isImportedCode && isSent && !a.wasSent(p.Path)
		needsEdits := isNewCode && !a.isBound(p)
		if p.As == compose.MountCopy || needsEdits {
			a.seeded[volume] = "true"
			a.adopted = append(a.adopted, volume)
		} else if a.startsReceiving(p) {
			a.seeded[volume] = "true"
			a.startedEmpty = append(a.startedEmpty, volume)
			if !a.isEmpty(volume) {
				a.adopted = append(a.adopted, volume)
			}
		}
	}
}

// bySeededVolume returns the kind of a path in the existing seeded volume of root. A path that is only read is sent, as
// long as that hides nothing that a task has written.
func (a *adapter) bySeededVolume(p *place, root string) (kind string) {
	volume := a.volumeName(root)
	mounted := slices.ContainsFunc(p.binds, func(b compose.Bind) bool {
		return a.swarm.deployedMount(a.Service(b.Service), b.Target).Source == volume
	})
	isNewFile := root != p.Path && !mounted && isFile(p.Source)
	canBeSent := !isMissing(p.Source) && (isNewFile || a.isPristine(volume))
	if canBeSent && !a.isWritten(p) {
		p.chosen = true
		return compose.MountSend
	}
	if !a.isWritten(p) && root == p.Path && !isMissing(p.Source) {
		a.explain("keep", p.Path, "it stays in volume %s although it is read-only, because tasks may have written "+
			"there", volume)
	}
	p.known = mounted
	return compose.MountCopy
}

// isPristine reports whether a volume is known to have nothing but the files of its seed.
func (a *adapter) isPristine(volume string) bool {
	if slices.Contains(a.adopted, volume) {
		return false
	}
	return a.seeded[volume] != "" && !slices.ContainsFunc(a.swarm.Nodes, func(n Node) bool {
		return n.Silent != nil || len(n.ChangedFiles[volume]) > 0
	})
}

// checkSeeded refuses a new seeded volume in place of a node's path that a service has written to.
func (a *adapter) checkSeeded(p *place) error {
	for _, b := range p.binds {
		m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
		if m.Type != mount.TypeBind || m.ReadOnly {
			continue
		}
		// The files of this very path are not lost: they are the seed.
		if !a.Machine.Remote && m.Source == p.Source {
			continue
		}
		if n := a.silentNode(b); n != nil {
			return fmt.Errorf("node %s does not answer, and may have files at %s: deploy when it is back or removed",
				n.name(), m.Source)
		}
		if n := a.swarm.nodeWithFiles(m.Source); n != nil {
			return fmt.Errorf("service %s may have written to %s on node %s, and the volume would lack that: copy "+
				"what you need into your checkout, and remove the service first", b.Service, m.Source, n.name())
		}
	}
	return nil
}

// isFileVolume reports whether a place is a single file with a volume of its own.
func (a *adapter) isFileVolume(p *place) bool {
	if p.kind != compose.MountCopy || p.root != p.Path {
		return false
	}
	if isMissing(p.Source) {
		return a.seeded[a.volumeName(p.root)] == state.SeededFile
	}
	return isFile(p.Source)
}

// isFileVolume reports whether a mount is a single file with a volume of its own.
func isFileVolume(m mount.Mount) bool {
	return state.IsSeededFile(m) && m.VolumeOptions.Subpath == path.Base(state.ProjectPath(m))
}

// keepNested returns mounts for the volumes that deployed services have inside of a seeded volume, and whose own paths
// the files no longer mount. The directory around them would otherwise lose their data.
func (a *adapter) keepNested() (nested []compose.Bind) {
	for _, b := range a.Binds {
		s := a.Service(b.Service)
		if b.As == compose.MountOmit || !state.IsSeeded(a.swarm.deployedMount(s, b.Target)) {
			continue
		}
		c := a.container(b)
		for _, m := range pointer.Value(a.swarm.Deployed[s.Spec.Name].TaskTemplate.ContainerSpec).Mounts {
			name, isBelow := strings.CutPrefix(state.ProjectPath(m), b.Path+"/")
			isNested := isBelow && m.Target == path.Join(b.Target, name)
			isMounted := slices.ContainsFunc(a.Binds, func(o compose.Bind) bool {
				return o.Path == state.ProjectPath(m)
			})
			if !isNested || isMounted {
				continue
			}
			if a.isPristine(m.Source) || slices.Contains(mountTargets(c), m.Target) {
				continue
			}
			inner := b
			inner.Path = state.ProjectPath(m)
			inner.Target = m.Target
			inner.As = compose.MountVolume
			inner.Source = filepath.Join(b.Source, name)
			c.Mounts = append(c.Mounts, mount.Mount{Target: m.Target})
			nested = append(nested, inner)
		}
	}
	return nested
}
