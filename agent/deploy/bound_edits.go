package deploy

import (
	"path"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// EditedBinds returns the paths of a node that two versions of a container both mount, and whose files were edited
// between their deploys. The swarm has no copy of such files, so the earlier spec does not bring them back.
func EditedBinds(one, other *swarm.ContainerSpec) (sources []string) {
	for _, m := range state.Binds(one) {
		digest, otherDigest := boundDigest(one, m.Target), boundDigest(other, m.Target)
		if digest == "" || otherDigest == "" || digest == otherDigest {
			continue
		}

		for _, o := range state.Binds(other) {
			if o.Source == m.Source && o.Target == m.Target {
				sources = append(sources, m.Source)
			}
		}
	}
	return sources
}

// boundDigest returns the digest that projectfiles.LabelBoundFiles has for the target of a mount, or "".
func boundDigest(c *swarm.ContainerSpec, target string) string {
	_, rest, _ := strings.Cut(","+pointer.Value(c).Labels[projectfiles.LabelBoundFiles], ","+path.Clean(target)+"=")
	digest, _, _ := strings.Cut(rest, ",")
	return digest
}

// noteBoundEdits adds the services to Stayed that have their earlier specs again, but still mount edited files.
func (r *run) noteBoundEdits() {
	for _, c := range r.Changes {
		_, failed := r.wanted(c.Name)
		if c.Before == nil || failed == nil {
			continue
		}

		edited := EditedBinds(c.Before.TaskTemplate.ContainerSpec, failed.Spec.TaskTemplate.ContainerSpec)
		if len(edited) > 0 {
			r.stay(c.Name, "its earlier spec still mounts your edit of "+strings.Join(edited, ", ")+
				": take that back on the node before the next task starts")
		}
	}
}
