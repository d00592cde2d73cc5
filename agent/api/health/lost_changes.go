package health

import (
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// lossProblems reports the changes that a repair has dropped.
func lossProblems(lost *api.LostChanges) []Problem {
	if lost == nil {
		return nil
	}
	return []Problem{{
		Severity: Warning, Kind: KindSwarm, Topic: "lost changes", Command: "meshswarm swarm update --dismiss-loss",
		Code: CodeLostChanges,
		Text: fmt.Sprintf("has lost %s, when its damaged state was repaired on %s: deploy your stacks again, check "+
			"secrets and nodes, and then dismiss this warning", lost, lost.Repaired.UTC().Format(time.DateOnly)),
	}}
}
