package sched

import (
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
)

// CheckPreferences returns an error if a spec's placement preferences are invalid. Those that Swarm would silently
// ignore are errors here.
func CheckPreferences(prefs []swarm.PlacementPreference) error {
	for _, p := range prefs {
		if p.Spread == nil {
			return errors.New("unknown placement preference: only spread is supported")
		}
		if !constraint.IsLabel(p.Spread.SpreadDescriptor) {
			return fmt.Errorf("placement preference %q is unknown: tasks can be spread over node.labels.NAME or "+
				"engine.labels.NAME", p.Spread.SpreadDescriptor)
		}
	}
	return nil
}

// spreadKeys returns the labels that tasks are spread over, outermost first. Other descriptors are ignored, as in
// Swarm.
func spreadKeys(prefs []swarm.PlacementPreference) []string {
	var keys []string
	for _, p := range prefs {
		if p.Spread != nil && constraint.IsLabel(p.Spread.SpreadDescriptor) {
			keys = append(keys, p.Spread.SpreadDescriptor)
		}
	}
	return keys
}

// branchOf returns the values of a node's labels, one per key. The value of a missing label is "".
func (n *nodeInfo) branchOf(keys []string) []string {
	values := make([]string, len(keys))
	for i, k := range keys {
		values[i], _ = constraint.Label(n.node, k)
	}
	return values
}
