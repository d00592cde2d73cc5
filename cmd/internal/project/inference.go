package project

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// A path has no record if Docker's command or 0.7 has deployed it, or if its stack was removed. What it has become
// then follows from the deployed services, and from the volumes and directories that the nodes have.

// byInference returns the kind that earlier deploys seem to have given a path, or "".
func (a *adapter) byInference(p *place) (kind string, _ error) {
	if a.wasSent(p.Path) && (a.staysPlain(p) || !a.isWritten(p)) {
		p.known = true
		return compose.MountSend, nil
	}

	root := a.existingRoot(p.Path)
	inVolume := root != "" && !isFile(p.Source) && (root == p.Path || !namesFile(p))
	isSeeded := root != "" && a.seeded[a.volumeName(root)] != ""
	isBound := a.isBound(p)
	switch {
	case isBound && inVolume && a.volumes[a.volumeName(root)] != "":
		return a.byContest(p, a.volumeName(root))
	case isBound:
		return compose.MountNode, nil
	case isSeeded:
		return a.bySeededVolume(p, root), nil
	case inVolume:
		return a.byVolume(p, root)
	}
	return "", nil
}

// byVolume returns the kind of a path that lies in the existing plain volume of root, or "" if the path is not to use
// that volume.
func (a *adapter) byVolume(p *place, root string) (kind string, _ error) {
	name := a.volumeName(root)
	mounted := slices.ContainsFunc(p.binds, func(b compose.Bind) bool {
		m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
		return m.Source == name && state.ProjectPath(m) != "" &&
			path.Join(root, m.VolumeOptions.Subpath) == path.Clean(p.Path)
	})
	labelled, onNode := a.volumes[name] != "", a.swarm.nodeWithFiles(p.Source) != nil
	switch {
	case mounted, labelled && root == p.Path:
	// A volume without the label was imported for this path, or is a former named volume.
	case !labelled && onNode:
		return "", nil
	case !labelled && !a.Machine.Remote:
		return "", fmt.Errorf("it would be an empty directory of the node, although there is a volume %s: write %s, "+
			"or node", name, line(p.Bind, compose.MountVolume))
	case !p.writes && isDirWithFiles(p.Source):
		return "", fmt.Errorf("it has files here, and may be in volume %s, too: write %s, or volume", name,
			line(p.Bind, compose.MountSend))
	}
	p.known = mounted
	return compose.MountVolume, nil
}

// ends reports whether source, a path on a node, ends with the place's path. It may then be the same path in another
// checkout of the project.
func (p *place) ends(source string) bool {
	return strings.HasSuffix(path.Clean(source), strings.TrimSuffix(path.Clean("/"+p.Path), "/"))
}

// isBound reports whether a deployed service binds the path, or binds the same path of another checkout at its target.
// In the second case it sets p.former, unless a node has files at this checkout's path.
func (a *adapter) isBound(p *place) bool {
	for _, s := range a.swarm.Deployed {
		if slices.ContainsFunc(state.Binds(s.TaskTemplate.ContainerSpec),
			func(m mount.Mount) bool { return m.Source == p.Source }) {
			return true
		}
	}
	for _, b := range p.binds {
		m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
		if m.Type == mount.TypeBind && a.Machine.Remote && p.ends(m.Source) {
			if a.swarm.nodeWithFiles(p.Source) == nil {
				p.former = &m
			}
			return true
		}
	}
	return false
}

// isBelowBound reports whether a place is inside of one that stays a path of the nodes. If that place was deployed from
// another checkout, it sets p.former, too.
func (a *adapter) isBelowBound(p *place) bool {
	for _, o := range a.places {
		name, isBelow := below(o.Path, p.Path)
		staysOnNodes := o.kind == compose.MountNode && o.As == ""
		if isBelow && staysOnNodes && a.isOwn(o) {
			if o.former != nil {
				p.former = &mount.Mount{Source: path.Join(o.former.Source, name), BindOptions: o.former.BindOptions}
			}
			return true
		}
	}
	return false
}

// givenUp returns a path on the nodes that the stack has used, that the Compose files no longer mount, and that ends
// with the place's path, or "".
func (a *adapter) givenUp(p *place) string {
	var used []string
	for _, s := range a.swarm.Deployed {
		for _, m := range state.Binds(s.TaskTemplate.ContainerSpec) {
			used = append(used, m.Source)
		}
	}
	for _, n := range a.swarm.Nodes {
		for _, d := range n.Directories {
			if strings.HasPrefix(d.Service, a.Name+"_") {
				used = append(used, d.Path)
			}
		}
	}
	slices.Sort(used)
	for _, source := range used {
		if p.Path != "." && p.ends(source) &&
			!slices.ContainsFunc(a.Binds, func(b compose.Bind) bool { return path.Clean(b.Source) == source }) {
			return source
		}
	}
	return ""
}
