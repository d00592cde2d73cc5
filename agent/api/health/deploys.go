package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// deployProblems names the stacks whose last deploy has failed.
func deployProblems(stats api.Stats) (found []Problem) {
	for _, d := range stats.FailedDeploys {
		found = append(found, failedDeploy(d))
	}
	return found
}

// failedDeploy is the problem of a stack whose last deploy has failed. Its topic has the deploy's number, so that each
// failed deploy causes its own notification.
func failedDeploy(d api.FailedDeploy) Problem {
	text := fmt.Sprintf("has a failed deploy of stack %s (number %d)", d.Stack, d.Number)
	if d.Service != "" {
		text += ", because of service " + d.Service
	}
	switch {
	case d.Undone && len(d.Stayed) > 0:
		text += ": it was undone, except for " + strings.Join(d.Stayed, ", ") + "; deploy a corrected version, or " +
			"see `meshswarm stack rollback --dry-run " + d.Stack + "`"
	case d.Undone:
		text += ": it was undone, and the version before it runs"
	case d.CanRollBack:
		text += ": deploy a corrected version, or run `meshswarm stack rollback " + d.Stack + "`"
	default:
		text += ": deploy a corrected version"
	}
	return Problem{
		Severity: Warning, Kind: KindSwarm, Topic: fmt.Sprint("deploy ", d.Stack, " ", d.Number), Text: text,
		Command: "meshswarm stack history " + d.Stack, Code: CodeDeployFailed,
	}
}

// wayBack returns the command that undoes a service's paused update, or "" if there is nothing to return to. After a
// failed deploy, that is a rollback of the whole stack.
func wayBack(s *swarm.Service, failed []api.FailedDeploy) string {
	stack := s.Spec.Labels[state.LabelStack]
	i := slices.IndexFunc(failed, func(d api.FailedDeploy) bool { return d.Stack == stack })
	switch {
	case i >= 0 && failed[i].CanRollBack:
		return "meshswarm stack rollback " + stack
	case i < 0 && s.PreviousSpec != nil: // a new service whose hook has failed has none
		return "meshswarm service rollback " + s.Spec.Name
	}
	return ""
}
