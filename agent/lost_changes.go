package agent

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
)

// onLoss is what a forced new cluster does if the state is damaged, and changes cannot be read.
type onLoss int

const (
	refuseLoss onLoss = iota
	acceptLoss
)

// acceptLossIf returns the user's choice.
func acceptLossIf(accepted bool) onLoss {
	if accepted {
		return acceptLoss
	}
	return refuseLoss
}

// lostChanges returns what a new cluster with the salvaged state would lack; nil if it has everything.
func lostChanges(found raft.Salvaged) *api.LostChanges {
	if found.Lost == 0 && !found.Uncertain {
		return nil
	}
	return &api.LostChanges{
		Count: found.Lost, Uncertain: found.Uncertain, Since: found.Since.UTC(), Repaired: time.Now().UTC(),
	}
}

// lossRefusal returns the error for a repair that the user has to confirm. It is a Conflict, which tells the command
// line to ask.
func lossRefusal(lost *api.LostChanges, damage error, dataDir string) error {
	return errdefs.Conflict(fmt.Errorf(`the swarm's state is damaged (%v), and the repair would drop %s.
Services, secrets and nodes that were added since then would be forgotten, and their tasks stopped. Volumes stay.
Back up %s first. If you have a newer backup of the swarm, or another manager, use that instead.
Nothing has been changed. To confirm, use --force-new-cluster --accept-loss with `+"`meshswarm swarm init` or "+
		"`meshswarm up`", damage, lost, dataDir))
}

// recordLoss returns the change to the store that makes `status` report a loss, added to any loss that it already
// reports.
func recordLoss(c *state.Cluster, lost api.LostChanges) (state.Op, error) {
	if earlier := api.LostChangesOf(c.Spec.Labels); earlier != nil {
		lost.Count += earlier.Count
		lost.Uncertain = lost.Uncertain || earlier.Uncertain
		lost.Since = earlier.Since
	}
	text, err := json.Marshal(lost)
	if err != nil {
		return state.Op{}, fmt.Errorf("record the lost changes: %w", err)
	}
	return labelCluster(c, api.LabelLostChanges, string(text)), nil
}

// labelCluster is the change that sets a label of the swarm.
func labelCluster(c *state.Cluster, key, value string) state.Op {
	next := c.Clone()
	if next.Spec.Labels == nil {
		next.Spec.Labels = map[string]string{}
	}
	next.Spec.Labels[key] = value
	return state.Op{Action: state.Update, Object: next, Expected: c.Modified, SpecChange: true}
}
