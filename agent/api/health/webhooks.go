package health

import "github.com/meshswarm/meshswarm/agent/api"

// FailingWebhook is the problem of a webhook that keeps failing.
func FailingWebhook(name, why string) Problem {
	return Problem{
		Severity: Warning, Kind: KindSwarm, Topic: "webhook " + name, Command: "meshswarm notify test " + name,
		Text: because("cannot send notifications to webhook "+name, why),
		Code: CodeWebhook,
	}
}

func webhookProblems(stats api.Stats) (found []Problem) {
	for _, w := range stats.Webhooks {
		if w.Failure != "" {
			found = append(found, FailingWebhook(w.Name, w.Failure))
		}
	}
	return found
}
