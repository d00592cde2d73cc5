package deploy

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// A volume that started with a checkout's files, and that tasks have changed, holds only one version of those files.
// A service installs its own version with its first task after an update or a restart.

// canRestart reports whether a restart of the service would start a task now, and disturb no update.
func (s *Service) canRestart() bool {
	hasTasks := slices.ContainsFunc(s.Tasks, func(t Task) bool {
		return t.UpToDate && t.DesiredState != swarm.TaskStateRemove
	})
	isUpdating := s.updateIs(swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted)
	return hasTasks && !isUpdating && !state.Scheduled(&s.Spec)
}

// isLeftAlone reports whether a rollback must not restart a service, because that would run a one-time job again.
func (p *planner) isLeftAlone(s *listed) bool {
	isOnce := func(o state.DeployedService) bool { return o.Once && o.Spec.Name == s.Name }
	return p.d.Restores != 0 && (slices.ContainsFunc(p.d.Services, isOnce) || HasCompleted(s.spec, s.have.apiTasks()))
}

// displaced returns the services that a failed deploy has not changed, but whose files it has replaced in a shared
// volume. The node may not have reported the replacement yet, so stopped tasks count as a sign of it.
func (r *run) displaced() (all []*Service) {
	for _, s := range r.sw.sorted() {
		_, want := r.wanted(s.Spec.Name)
		runsOnce := pointer.Value(want).Once || state.ModeOf(s.Spec.Mode).Job() ||
			!slices.ContainsFunc(s.Tasks, Task.wanted)
		if r.change(s.Spec.Name) != nil || runsOnce || !s.canRestart() {
			continue
		}
		if s.updateIs(swarm.UpdateStatePaused, swarm.UpdateStateRollbackPaused) || r.hasFailedFiles(s) {
			continue
		}
		stoppedForFiles := s.MergesFiles && !slices.ContainsFunc(s.Tasks, Task.runs)
		if s.LacksFiles || stoppedForFiles {
			all = append(all, s)
		}
	}
	return all
}

// hasFailedFiles reports whether a service's version of the files differs from its version in the previous deploy, to
// which the undo returns.
func (r *run) hasFailedFiles(s *Service) bool {
	for _, d := range r.history {
		for _, o := range d.Services {
			if d.Number == r.Previous && o.Spec.Name == s.Spec.Name {
				return !state.SameSeeds(&o.Spec.TaskTemplate, &s.Spec.TaskTemplate)
			}
		}
	}
	return false
}

// restoreFiles restarts a service, which brings its version of the files back.
func (r *run) restoreFiles(s *Service) {
	spec := s.Spec
	spec.TaskTemplate.ForceUpdate++
	r.say(state.DeployMessage{Text: "Undoing: restoring the files of service " + spec.Name})
	r.recordChange(spec.Name, s).Restored = true
	r.act(Action{Do: Update, Spec: spec, NoHooks: true, Deploy: s.Deploy}, spec.Name)
}
