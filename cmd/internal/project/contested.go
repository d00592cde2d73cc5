package project

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// A path is contested if it has a volume, and a deployed service binds a directory in its place. Usually Docker's
// command has deployed the file, and the data is in the volume. But the service may have written to the directory
// since.

// byContest returns the kind of a contested path, whose volume has this name. It fails if both may have data.
func (a *adapter) byContest(p *place, volume string) (kind string, _ error) {
	if slices.ContainsFunc(p.binds, a.replacedBefore) {
		p.chosen = true
		return compose.MountNode, nil
	}
	directory := p.Bind
	if p.former != nil {
		directory.Path, directory.Source = p.former.Source, p.former.Source
	}
	var where string
	if n := a.swarm.nodeWithFiles(directory.Source); n != nil {
		where = fmt.Sprintf("the directory %s, which has files on node %s", directory.Source, n.name())
	} else if n := a.silentNode(p.binds...); n != nil {
		where = fmt.Sprintf("the directory %s, which may have files on node %s", directory.Source, n.name())
	} else if a.swarm.nodeWithPath(directory.Source) != nil {
		where = fmt.Sprintf("the empty directory %s", directory.Source)
	} else {
		a.explain("mount", p.Path, "it gets its volume %s back: no node has the directory %s, which was deployed in "+
			"its place", volume, directory.Source)
		return compose.MountVolume, nil
	}
	return "", fmt.Errorf("it has the volume %s, but a deployed service mounts %s. For the volume, write %s; for the "+
		"directory, write %s", volume, where, line(p.Bind, compose.MountVolume), line(directory, compose.MountNode))
}

// replacedBefore reports whether the deployed service has a bind mount that the user chose over a volume.
func (a *adapter) replacedBefore(b compose.Bind) bool {
	s := a.Service(b.Service)
	chosen := state.ReplacedVolumes(a.swarm.Deployed[s.Spec.Name].Labels)
	return a.swarm.deployedMount(s, b.Target).Type == mount.TypeBind && slices.Contains(chosen, path.Clean(b.Target))
}

// labelReplaced tells the leader that the user wants a directory in place of a volume. The label stays as long as the
// bind mount, so that later deploys neither ask again nor change the service.
func (a *adapter) labelReplaced(p *place) {
	for _, b := range p.binds {
		s := a.Service(b.Service)
		hasVolume := state.ProjectPath(a.swarm.deployedMount(s, b.Target)) != ""
		if !p.chosen && !hasVolume && !a.replacedBefore(b) {
			continue
		}
		targets := map[string]bool{path.Clean(b.Target): true}
		for _, target := range state.ReplacedVolumes(s.Spec.Labels) {
			targets[target] = true
		}
		s.Spec.Labels[state.LabelReplaceVolume] = strings.Join(slices.Sorted(maps.Keys(targets)), ",")
	}
}
