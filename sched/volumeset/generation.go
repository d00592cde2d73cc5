package volumeset

import "github.com/meshswarm/meshswarm/state"

// recoveryLead is more epochs than a replaced swarm will go through.
const recoveryLead = 1000

// epochLead returns how many epochs a set skips when a change ends. A swarm of 0.6 that returns knows no generations,
// and only a later epoch keeps its holders from pruning the off-site snapshots of its successor. Without a lead, one
// failover would give it that epoch, too.
func (p *Planner) epochLead(s *state.VolumeSet, c *state.HolderChange) uint64 {
	isRecovery := s.Recovered && c.Kind == state.ChangeFailover && p.View.Cluster().Generation() != ""
	if !isRecovery {
		return 0
	}
	return recoveryLead
}
