package validate

import (
	"cmp"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxTasks limits the tasks that one service has at once: a typing error must not cost the managers' memory. A
	// pending task takes about 5 KB of it, so these take about 270 MB.
	maxTasks = 50_000
	// maxCount limits every number of a mode. No version has accepted more.
	maxCount = 1 << 20
)

// modeDefaults rejects more than one mode, and fills in Docker's defaults.
func modeDefaults(m swarm.ServiceMode) (swarm.ServiceMode, error) {
	modes := 0
	for _, set := range []bool{m.Replicated != nil, m.Global != nil, m.ReplicatedJob != nil, m.GlobalJob != nil} {
		if set {
			modes++
		}
	}
	if modes > 1 {
		return m, apierr.Invalid("must specify only one service mode")
	}
	one := uint64(1)
	switch state.ModeOf(m) {
	case state.ModeReplicated:
		if m.Replicated == nil || m.Replicated.Replicas == nil {
			m.Replicated = &swarm.ReplicatedService{Replicas: &one}
		}
	case state.ModeReplicatedJob:
		j := *m.ReplicatedJob
		if j.MaxConcurrent == nil {
			j.MaxConcurrent = &one
		}
		j.TotalCompletions = cmp.Or(j.TotalCompletions, j.MaxConcurrent)
		m.ReplicatedJob = &j
	}
	return m, nil
}

// validateMode checks the numbers of a mode whose defaults are filled in. The exact limit on tasks depends on the
// existing service, so checkTaskCount enforces it.
func validateMode(m swarm.ServiceMode) error {
	if r := m.Replicated; r != nil {
		return validateCount(*r.Replicas, maxTasks, "Number of replicas must be non-negative", "Number of replicas")
	}
	j := m.ReplicatedJob
	if j == nil {
		return nil
	}
	err := validateCount(*j.MaxConcurrent, maxTasks, "Maximum concurrent jobs must not be negative",
		"Maximum concurrent jobs")
	if err != nil {
		return err
	}
	err = validateCount(*j.TotalCompletions, maxCount, "Total completed jobs must not be negative",
		"Total completed jobs")
	if err != nil {
		return err
	}
	if *j.MaxConcurrent == 0 && *j.TotalCompletions > 0 {
		return apierr.Invalid("Maximum concurrent jobs is 0, so that none of the %d would ever run: set "+
			"--max-concurrent", *j.TotalCompletions)
	}
	return nil
}

// validateCount rejects a negative number that was converted to an unsigned one, with Swarm's error text (negative),
// and a number above maxCount. limit appears only in the error's text.
func validateCount(n, limit uint64, negative, what string) error {
	switch {
	case int64(n) < 0:
		return apierr.Invalid("%s", negative)
	case n > maxCount:
		return apierr.Invalid("%s must be at most %d", what, limit)
	}
	return nil
}

// checkTaskCount rejects more than maxTasks tasks at once. A stored service that has more may keep them, and roll
// back to them. old is nil for a new service.
func checkTaskCount(s, old *state.Service) error {
	limit := uint64(maxTasks)
	if old != nil {
		limit = max(limit, tasksAtOnce(old.Spec.Mode))
		if old.PreviousSpec != nil {
			limit = max(limit, tasksAtOnce(old.PreviousSpec.Mode))
		}
	}
	switch {
	case tasksAtOnce(s.Spec.Mode) <= limit:
		return nil
	case s.Spec.Mode.ReplicatedJob != nil:
		return apierr.Invalid("Maximum concurrent jobs must be at most %d", limit)
	}
	return apierr.Invalid("Number of replicas must be at most %d", limit)
}

// tasksAtOnce is 0 for the global modes.
func tasksAtOnce(m swarm.ServiceMode) uint64 {
	if r := m.Replicated; r != nil && r.Replicas != nil {
		return *r.Replicas
	}
	if j := m.ReplicatedJob; j != nil && j.MaxConcurrent != nil && j.TotalCompletions != nil {
		return min(*j.MaxConcurrent, *j.TotalCompletions)
	}
	return 0
}
