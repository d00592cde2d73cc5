package control

import (
	"cmp"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// Sleepers returns the stacks in which a service has an idle time, by name.
func Sleepers(v state.View) map[string]api.Sleeper {
	services, all := v.Services(), map[string]api.Sleeper{}
	for _, s := range services {
		if s.SleepAfter() > 0 {
			all[s.Spec.Labels[state.LabelStack]] = api.Sleeper{}
		}
	}

	for _, s := range services {
		stack := s.Spec.Labels[state.LabelStack]
		sleeper, maySleep := all[stack]
		isTemporary := s.Spec.Labels[state.LabelTemporary] != ""
		if !maySleep || !visibleService(s) || isTemporary || s.StackState() == state.StackStopped {
			continue
		}

		sleeper.Phase = cmp.Or(sleeper.Phase, s.Sleep.Phase)
		if s.Sleep.Woken.After(sleeper.Woken) {
			sleeper.Woken = s.Sleep.Woken
			sleeper.Cause, sleeper.Client, _ = strings.Cut(s.Sleep.Cause, " from ")
		}

		losesFiles := !s.IsStopped() && v.PathLostInStop(s) != ""
		if losesFiles || s.SleepAfter() == 0 {
			sleeper.KeptAwakeBy, sleeper.LosesFiles = s.ID, losesFiles
		}
		all[stack] = sleeper
	}
	return all
}
