package deploy

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

// keepData changes an earlier spec so that it still has the data at the written targets of the present one, and nothing
// of its own replaces or covers that. It returns what differs as a result.
func keepData(spec, present *swarm.ServiceSpec, written []string) (reasons []string) {
	reasons = keepDataLabels(spec, present)
	if kept := state.ProjectBinds(present.Labels); len(kept) > 0 {
		state.SetProjectBinds(spec, append(kept, state.ProjectBinds(spec.Labels)...))
	}

	var kept []mount.Mount
	var protected []string
	for _, target := range written {
		m, isMounted := mountAt(present, target)
		if isMounted && hasMount(spec, m) {
			continue // the earlier spec has that data, too
		}

		protected = append(protected, target)
		if isMounted {
			kept = append(kept, m)
			reasons = append(reasons, fmt.Sprintf("keeps %s at %s, in place of the earlier files, because "+
				"tasks may have written there", describe(m), target))
		}
	}

	c := spec.TaskTemplate.ContainerSpec
	returning := slices.DeleteFunc(slices.Clone(c.Mounts), func(m mount.Mount) bool {
		hides := slices.ContainsFunc(protected, func(target string) bool { return wouldHide(m, target, present) })
		if hides {
			reasons = append(reasons, notBack(describe(m), m.Target))
		}
		return hides
	})
	replaceMounts(c, append(returning, kept...), present.TaskTemplate.ContainerSpec)

	c.Secrets = slices.DeleteFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		hides := state.IsArchive(r) && slices.Contains(protected, r.File.Name)
		if hides {
			reasons = append(reasons, notBack("the project's files", r.File.Name))
		}
		return hides
	})
	return reasons
}

// keepDataLabels keeps the labels that say where a service's data is.
func keepDataLabels(spec, present *swarm.ServiceSpec) (reasons []string) {
	isOfData := func(r *label.Row) bool { return r.Rollback == label.WithData }
	for _, key := range state.Labels.Keys(isOfData) {
		if spec.Labels[key] != present.Labels[key] {
			reasons = append(reasons, "keeps the present setting of the label "+key)
		}
	}

	keepLabels(spec, present, isOfData)
	return reasons
}

func notBack(what, target string) string {
	return fmt.Sprintf("does not get %s at %s back; to mount that again, deploy a file that does", what, target)
}

// wouldHide reports whether an earlier mount would replace the data that the present spec has at a target, or would be
// a new writable mount inside it.
func wouldHide(m mount.Mount, target string, present *swarm.ServiceSpec) bool {
	at := path.Clean(m.Target)
	if at == target {
		_, isMounted := mountAt(present, target)
		isUnnamed := m.Type == mount.TypeVolume && m.Source == "" // it gets the volume that the slot keeps there
		return isMounted || !isUnnamed
	}

	_, isThereNow := mountAt(present, at)
	return state.IsWithin(at, target) && !isThereNow && !m.ReadOnly && m.Type != mount.TypeTmpfs
}

// mountAt returns the mount of a spec at a clean target.
func mountAt(spec *swarm.ServiceSpec, target string) (_ mount.Mount, found bool) {
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		if path.Clean(m.Target) == target {
			return m, true
		}
	}
	return mount.Mount{}, false
}

// hasMount reports whether a spec has the files of m at the same target.
func hasMount(spec *swarm.ServiceSpec, m mount.Mount) bool {
	o, found := mountAt(spec, path.Clean(m.Target))
	isSamePart := pointer.Value(o.VolumeOptions).Subpath == pointer.Value(m.VolumeOptions).Subpath
	return found && o.Type == m.Type && o.Source == m.Source && isSamePart
}

// describe names the source of a mount as the user's file does.
func describe(m mount.Mount) string {
	switch {
	case m.Type == mount.TypeTmpfs:
		return "its tmpfs"
	case m.Source == "":
		return "its unnamed volume"
	}
	if part := pointer.Value(m.VolumeOptions).Subpath; part != "" && state.ProjectPath(m) == "" {
		return m.Source + "/" + part
	}
	return cmp.Or(state.ProjectPath(m), m.Source)
}

// replaceMounts replaces the mounts of c, and their seeds: the secrets with the files that volumes start with. A mount
// that c already had keeps its seed. Any other mount takes its seed from present.
func replaceMounts(c *swarm.ContainerSpec, mounts []mount.Mount, present *swarm.ContainerSpec) {
	var seeds []*swarm.SecretReference
	for _, m := range mounts {
		from := present
		isSame := func(o mount.Mount) bool { return o.Target == m.Target && o.Source == m.Source }
		if slices.ContainsFunc(c.Mounts, isSame) {
			from = c
		}
		if seed := state.SeedOf(from, m); seed != nil {
			seeds = append(seeds, seed)
		}
	}

	c.Mounts = mounts
	c.Secrets = slices.DeleteFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		return state.IsSeed(r) && !slices.Contains(seeds, r)
	})
	for _, seed := range seeds {
		if !slices.Contains(c.Secrets, seed) {
			c.Secrets = append(c.Secrets, new(*seed))
		}
	}
}
