package validate

import (
	"cmp"
	"slices"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/cron"
)

var scheduleLabels = []string{state.LabelSchedule, state.LabelManual, state.LabelRunTimeout}

func validateSchedule(s *swarm.ServiceSpec) error {
	if _, ok := s.Labels[state.LabelSchedule]; !ok {
		for _, key := range scheduleLabels {
			if _, ok := s.Labels[key]; ok {
				return apierr.Invalid("label %s is for jobs with a schedule (%s)", key, state.LabelSchedule)
			}
		}
		return nil
	}
	if _, err := cron.JobOf(s.Labels); err != nil {
		return apierr.Invalid("invalid schedule: %w", err)
	}
	if !state.ModeOf(s.Mode).Job() {
		return apierr.Invalid("only a job can have a schedule: its mode must be replicated-job or global-job")
	}
	return nil
}

// validateHooks checks each pre_start hook, and the service's container spec with the hook's variables added.
func validateHooks(s *swarm.ServiceSpec) error {
	for _, h := range state.PreStartHooks(s) {
		if state.ModeOf(s.Mode).Job() {
			return apierr.Invalid("a job cannot have pre_start: put the step before its command")
		}
		if _, err := reference.ParseAnyReference(h.Image); h.Image != "" && err != nil {
			return apierr.Invalid("pre_start: image %q: %w", h.Image, err)
		}
		own := *state.TaskSpecOf(s).ContainerSpec
		own.Env = slices.Concat(own.Env, h.Environment)
		_, clash := state.SecretVariables(&own)
		if err := cmp.Or(validateContainer(&own, s.Labels), clash); err != nil {
			return apierr.Invalid("pre_start: %w", err)
		}
	}
	return nil
}
