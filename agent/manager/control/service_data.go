package control

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// Only `meshswarm deploy` turns a project's directories into volumes. Any other client that deploys the same file would
// give the tasks empty directories in their place.

const textOtherClient = "`docker stack deploy` does that by accident: use `meshswarm deploy` instead"

// checkDataStays refuses an update that would replace a service's data with a bind mount or an empty volume, unless
// state.LabelReplaceVolume confirms that.
func checkDataStays(v state.View, s, old *state.Service, rollback bool) error {
	meant := state.ReplacedVolumes(s.Spec.Labels)
	var losses []string
	targets := slices.Clone(meant)
	for _, m := range volumesUnderBinds(&s.Spec, &old.Spec) {
		if target := path.Clean(m.Target); !slices.Contains(meant, target) {
			targets = append(targets, target)
			losses = append(losses, fmt.Sprintf("at %s in place of volume %s, which has the data of %s", target,
				m.Source, state.ProjectPath(m)))
		}
	}
	lost := strings.Join(losses, ", and ")
	switch {
	case rollback && lost != "":
		return apierr.Invalid("a rollback would give service %s a directory of the node, which may be empty, %s. If "+
			"you do want the directory, deploy the mount with `x-mount: node`", s.Spec.Name, lost)
	case lost != "":
		return apierr.Invalid("service %s would get a directory of the node, which may be empty, %s. %s. If you "+
			"do want the directory, give the service the label %s=%s (under deploy.labels, or with --label-add)",
			s.Spec.Name, lost, textOtherClient, state.LabelReplaceVolume, strings.Join(targets, ","))
	}
	if p, found := droppedUnnamed(v, &s.Spec, &old.Spec); found {
		return apierr.Invalid("service %s would get an empty directory at %s in place of volume %s, because the "+
			"update drops the label %s: set it to true to keep the files, or to false to start without them",
			s.Spec.Name, p.Path, p.Volume, state.LabelKeepUnnamed)
	}
	return nil
}

// volumesUnderBinds returns the project volumes of the spec old at whose targets next has bind mounts.
func volumesUnderBinds(next, old *swarm.ServiceSpec) (volumes []mount.Mount) {
	if old.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	binds := state.Binds(next.TaskTemplate.ContainerSpec)
	for _, m := range old.TaskTemplate.ContainerSpec.Mounts {
		sameTarget := func(b mount.Mount) bool { return path.Clean(b.Target) == path.Clean(m.Target) }
		if state.ProjectPath(m) != "" && slices.ContainsFunc(binds, sameTarget) {
			volumes = append(volumes, m)
		}
	}
	return volumes
}

// droppedUnnamed returns an unnamed volume with files that a service loses only because next lacks the label that
// keeps it.
func droppedUnnamed(v state.View, next, old *swarm.ServiceSpec) (_ state.DataPath, found bool) {
	if _, given := next.Labels[state.LabelKeepUnnamed]; given || !state.KeepsUnnamed(old.Labels) {
		return state.DataPath{}, false
	}
	labelled := *next
	labelled.Labels = map[string]string{state.LabelKeepUnnamed: "true"}
	maps.Copy(labelled.Labels, next.Labels)
	meant := state.ReplacedVolumes(next.Labels)
	for _, n := range v.Nodes() {
		for _, p := range n.Paths {
			onlyByLabel := p.KeptFor(old) && p.KeptFor(&labelled) && p.LeftBy(next)
			if onlyByLabel && !slices.Contains(meant, p.Path) {
				return p, true
			}
		}
	}
	return state.DataPath{}, false
}
