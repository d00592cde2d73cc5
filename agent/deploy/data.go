package deploy

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// An undo returns every service, unless somebody else's program has written to its data. Such a program may have
// converted the files, whereas the project's own code has to tolerate a migration, as it does after a hook.

// Inspector asks a node about the containers of some tasks of a service.
type Inspector interface {
	// DeclaredVolumes returns the VOLUMEs of a task's image.
	DeclaredVolumes(t Task) ([]string, error)
	// HasChanged reports whether a file in the data at some targets has changed since the first of the tasks started.
	// They are all on one node. If since is not zero, earlier changes count too, back to that time.
	HasChanged(tasks []Task, targets []string, since time.Time) (bool, error)
}

// whyItStays returns why an undo must not take back the change of a service, or "" if that is safe.
func (r *run) whyItStays(c state.ServiceChange, s *Service) string {
	listed, want := r.wanted(c.Name)
	runsOnce := pointer.Value(want).Once || HasCompleted(&s.Spec, s.apiTasks())

	switch {
	case c.Created && HasCopies(&s.Spec):
		return "its volumes would lose their copies"
	case !c.Created && runsOnce:
		return "its earlier version would run again"
	case r.mayHaveConverted(c, s, pointer.Value(listed)):
		return "its new image has started on a volume, and may have converted the data" + r.wayUp(s)
	}
	return ""
}

// startedWithNewImage returns the tasks that have started with an image which a change has brought, the oldest first.
func (s *Service) startedWithNewImage(c state.ServiceChange) []Task {
	image := s.Spec.TaskTemplate.ContainerSpec.Image
	if !c.Created && image == c.Before.TaskTemplate.ContainerSpec.Image {
		return nil
	}

	tasks := slices.DeleteFunc(slices.Clone(s.Tasks), func(t Task) bool {
		hasNewImage := pointer.Value(t.Spec.ContainerSpec).Image == image && !t.CreatedAt.Before(c.First)
		return state.IsHook(&t.Task) || !hasNewImage || !t.started()
	})
	slices.SortFunc(tasks, func(a, b Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return tasks
}

// mayHaveConverted reports whether somebody else's program may have written to a service's data since a change.
// Whatever the nodes cannot show counts as written.
func (r *run) mayHaveConverted(c state.ServiceChange, s *Service, listed state.ListedService) bool {
	tasks, targets := s.startedWithNewImage(c), s.dataTargets()
	if len(tasks) == 0 || len(targets) == 0 {
		return false
	}
	if listed.Built {
		targets = r.foreignTargets(tasks[len(tasks)-1], targets, listed.OwnVolumes)
	}
	if len(targets) == 0 {
		return false
	}

	// Redis, for one, saves its files when it stops.
	isDatabase := dbimage.IsServer(s.Spec.TaskTemplate.ContainerSpec.Image) ||
		slices.ContainsFunc(targets, dbimage.IsDataDir)
	if isDatabase && slices.ContainsFunc(tasks, Task.runs) {
		return true
	}

	// The history may have lost the first tasks. None of them started before the change.
	var since time.Time
	if tasks[0].Crashes > 0 {
		since = c.First
	}

	byNode := map[string][]Task{}
	for _, t := range tasks {
		byNode[t.NodeID] = append(byNode[t.NodeID], t)
	}
	for _, own := range byNode {
		if hasChanged, err := r.sw.Nodes.HasChanged(own, targets, since); hasChanged || err != nil {
			return true
		}
	}
	return false
}

// foreignTargets returns those targets of a built image's task where a program of its base has its files. own are
// the VOLUMEs that the project has declared.
func (r *run) foreignTargets(t Task, targets, own []string) []string {
	declared, err := r.sw.Nodes.DeclaredVolumes(t)
	if err != nil {
		return targets
	}
	declared = slices.DeleteFunc(declared, func(at string) bool { return slices.Contains(own, at) })

	return slices.DeleteFunc(targets, func(target string) bool {
		isAtVolume := slices.ContainsFunc(declared, func(at string) bool { return state.Overlap(at, target) })
		return !isAtVolume && !dbimage.IsDataDir(target)
	})
}

// dataTargets returns where a service's tasks can write to data.
func (s *Service) dataTargets() (targets []string) {
	for _, d := range state.DataOf(&s.Spec, s.Kept) {
		if !d.ReadOnly && d.Kind != state.DataCache {
			targets = append(targets, d.Target)
		}
	}
	for _, p := range s.Kept { // its node may not have reported the first files yet
		if p.Unused && !p.IsCacheFor(nil) {
			targets = append(targets, p.Path)
		}
	}
	return targets
}

func (s *Service) hasData() bool {
	hasFiles := func(p state.DataPath) bool { return !p.Unused }
	return slices.ContainsFunc(s.Kept, hasFiles) || len(state.WritableMounts(&s.Spec.TaskTemplate)) > 0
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

// Unmounted names the volumes and paths that a spec writes to, and that none of the next specs mounts.
func Unmounted(present *swarm.ServiceSpec, next ...*swarm.ServiceSpec) (names []string) {
	var mounted []state.Data
	for _, spec := range next {
		mounted = append(mounted, state.DataOf(spec, nil)...)
	}

	for _, d := range state.DataOf(present, nil) {
		shows := func(o state.Data) bool {
			return o.Volume == d.Volume && (o.Path == d.Path || state.IsWithin(d.Path, o.Path))
		}

		switch {
		case !d.IsOwn() || d.ReadOnly || slices.ContainsFunc(mounted, shows):
		case d.Volume != "":
			names = append(names, "volume "+d.Volume)
		default:
			names = append(names, d.Path)
		}
	}
	return names
}
