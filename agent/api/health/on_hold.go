package health

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// withHold explains the problems that services have because their swarm is on hold. A task that waits for the take-over
// is no alarm. One that fails may have another cause, so its problem stays. tasks are by service.
func withHold(found []Problem, tasks map[string][]*swarm.Task) []Problem {
	for i := range found {
		p := &found[i]
		if p.Kind != KindService || (p.Code != CodeTasksMissing && p.Code != CodeTaskFailed) {
			continue
		}

		own := tasks[p.ID]
		switch held := slices.IndexFunc(own, awaitsTakeOver); {
		case held >= 0:
			p.Severity = Info
			p.Text = taskText(own[held])
			p.outline = p.Text
		case p.Severity != Info && slices.ContainsFunc(own, hasFailed):
			p.Text += " (until the swarm takes over, it reaches nothing outside)"
		}
	}
	return found
}

func awaitsTakeOver(t *swarm.Task) bool {
	return t.Status.State == swarm.TaskStateReady && reason.TaskErr(t).Code == reason.AwaitsTakeOver
}

func hasFailed(t *swarm.Task) bool { return t.Status.State == swarm.TaskStateFailed }
