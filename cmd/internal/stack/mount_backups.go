package stack

import (
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

// labelMountBackups repeats a service's `x-backup: true` for its paths of the machine, where the service's own label
// does not say that (state.OnlyEnablesOptions).
func labelMountBackups(s *compose.Service) {
	labels := s.Spec.Labels
	if !s.BacksUpAll || !state.OnlyEnablesOptions(labels) {
		return
	}

	for _, d := range state.DataOf(&s.Spec, nil) {
		if d.Path != "" && labels[state.LabelMountBackup+d.Target] == "" {
			labels[state.LabelMountBackup+d.Target] = "true"
		}
	}
}
