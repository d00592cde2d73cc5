package deploy

import (
	"maps"
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

// This file keeps an undo or a rollback from damaging data.

// whyItStays returns why an undo must not take back the change of a service, or "" if that is safe.
func (r *run) whyItStays(c state.ServiceChange, s *Service) string {
	listed, want := r.wanted(c.Name)
	runsOnce := pointer.Value(want).Once || HasCompleted(&s.Spec, s.apiTasks())
	switch {
	case c.Created && HasCopies(&s.Spec):
		return "its volumes would lose their copies"
	case !c.Created && runsOnce:
		return "its earlier version would run again"
	case !s.hasData():
		return ""
	}
	image := s.Spec.TaskTemplate.ContainerSpec.Image
	if !c.Created && image == c.Before.TaskTemplate.ContainerSpec.Image {
		return ""
	}
	started, exited, runs, only500 := false, false, false, false
	for _, t := range s.Tasks {
		hasNewImage := pointer.Value(t.Spec.ContainerSpec).Image == image && !t.CreatedAt.Before(c.First)
		if state.IsHook(&t.Task) || !hasNewImage || !t.started() {
			continue
		}
		started = true
		exited = exited || t.failed()
		runs = runs || t.runs()
		only500 = only500 || t.Only500
	}
	if !started {
		return ""
	}
	isOwnCode := pointer.Value(listed).Built
	isApplication := s.servesSite() || (isOwnCode && r.writesOnlyForSites(s))
	isDown := exited && !runs
	if isApplication && isDown {
		return ""
	}
	// A version that answers is not in the middle of a migration. The project's earlier code has to tolerate a finished
	// one, as after a hook. Nobody promises that for another program.
	if isOwnCode && only500 && !runs {
		return ""
	}
	return "its new image has started on a volume, and may have converted the data" + r.wayUp(s)
}

func (s *Service) hasData() bool {
	return s.KeepsFiles || len(state.WritableMounts(&s.Spec.TaskTemplate)) > 0
}

func (s *Service) servesSite() bool { return len(state.FormerPorts{}.Sites(s.Spec.Labels)) > 0 }

// writesOnlyForSites reports whether services with a site mount all the data that a service writes, as with the uploads
// of a worker, or of an application behind a proxy. A database server has its files to itself, whoever has built it.
func (r *run) writesOnlyForSites(s *Service) bool {
	ofSites := map[string]bool{}
	for _, other := range r.sw.Services {
		if !other.servesSite() {
			continue
		}
		for _, m := range other.Spec.TaskTemplate.ContainerSpec.Mounts {
			ofSites[m.Source] = true
		}
	}

	isPrivate := func(m mount.Mount) bool { return !ofSites[m.Source] }
	return !s.KeepsFiles && !slices.ContainsFunc(state.WritableMounts(&s.Spec.TaskTemplate), isPrivate)
}

func (s *Service) apiTasks() (tasks []swarm.Task) {
	for _, t := range s.Tasks {
		tasks = append(tasks, t.Task)
	}
	return tasks
}

// HasCompleted reports whether a service does its work and ends, as a migration with `restart: "no"` does. tasks are
// the service's tasks.
func HasCompleted(spec *swarm.ServiceSpec, tasks []swarm.Task) (completed bool) {
	for _, t := range tasks {
		if state.IsHook(&t) {
			continue
		}
		if t.Status.State == swarm.TaskStateShutdown && t.Status.ContainerStatus != nil {
			return false // it had to be stopped
		}
		completed = completed || Finished(spec, &t)
	}
	return completed
}

// HasCopies reports whether the volumes of a service are replicated.
func HasCopies(s *swarm.ServiceSpec) bool {
	policy, err := state.ParseCopyPolicy(s.Labels)
	return err == nil && policy.Active()
}

// HasOutgrown reports whether both the image and a volume of a service were replaced between the specs old and now, as
// in the major upgrade of a database. The old image may be unable to read the new volume.
func HasOutgrown(now, old *swarm.ServiceSpec) bool {
	if old.TaskTemplate.ContainerSpec.Image == now.TaskTemplate.ContainerSpec.Image {
		return false
	}
	return writesElsewhere(now, old) && writesElsewhere(old, now)
}

// writesElsewhere reports whether service a writes to a volume or directory that b does not write to.
func writesElsewhere(a, b *swarm.ServiceSpec) bool {
	theirs := state.WritableMounts(&b.TaskTemplate)
	return slices.ContainsFunc(state.WritableMounts(&a.TaskTemplate), func(m mount.Mount) bool {
		return !slices.ContainsFunc(theirs, func(o mount.Mount) bool { return o.Source == m.Source })
	})
}

// KeepData changes an earlier spec so that it keeps the data mounts and volume labels of the service's present spec,
// now. It returns the mounts of the earlier spec that are dropped or replaced as a result.
func KeepData(spec, now *swarm.ServiceSpec) (lost []mount.Mount) {
	aboutData := func(key, _ string) bool { return state.Labels.Of(key).Rollback == label.WithData }
	maps.DeleteFunc(spec.Labels, aboutData)
	for key, value := range now.Labels {
		if aboutData(key, value) {
			spec.Labels[key] = value
		}
	}
	if kept := state.ProjectBinds(now.Labels); len(kept) > 0 {
		state.SetProjectBinds(spec, append(kept, state.ProjectBinds(spec.Labels)...))
	}
	c, present := spec.TaskTemplate.ContainerSpec, now.TaskTemplate.ContainerSpec
	kept := slices.DeleteFunc(slices.Clone(present.Mounts), func(m mount.Mount) bool {
		return holdsNoData(m) || isAddedSetting(m, c)
	})
	all := slices.Clone(kept)
	for _, m := range c.Mounts {
		i := slices.IndexFunc(kept, func(o mount.Mount) bool { return o.Target == m.Target })
		canReturn := holdsNoData(m) || state.IsSeeded(m) || state.HasArchiveAt(present, m.Target)
		if i < 0 && canReturn {
			all = append(all, m)
		} else if i < 0 || kept[i].Source != m.Source {
			lost = append(lost, m)
		}
	}
	replaceMounts(c, all, present)
	c.Secrets = slices.DeleteFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		covered := state.IsArchive(r) &&
			slices.ContainsFunc(kept, func(m mount.Mount) bool { return path.Clean(m.Target) == r.File.Name })
		if covered {
			lost = append(lost, mount.Mount{Source: "the project's files", Target: r.File.Name})
		}
		return covered
	})
	return lost
}

// holdsNoData reports whether tasks cannot write anything lasting to a mount.
func holdsNoData(m mount.Mount) bool {
	return m.Type == mount.TypeTmpfs || (m.Type == mount.TypeBind && m.ReadOnly)
}

// isAddedSetting reports whether a mount provides project files that are most likely configuration, at a target where
// the earlier container had no mount.
func isAddedSetting(m mount.Mount, earlier *swarm.ContainerSpec) bool {
	isSetting := state.IsSeededFile(m) || (state.IsSeeded(m) && m.ReadOnly)
	return isSetting && !slices.ContainsFunc(earlier.Mounts, func(o mount.Mount) bool { return o.Target == m.Target })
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
