package api

import (
	"encoding/json"
	"fmt"
	"time"
)

const (
	// LabelAcceptLoss, with the value "true" in the spec of a request to force a new cluster, allows the repair to drop
	// changes. Without it, such a request fails with the status 409.
	LabelAcceptLoss = "meshswarm.accept-loss"
	// LabelLostChanges is a label of the swarm, with LostChanges as JSON, until a user removes it. It is a label rather
	// than a field, because the repaired state may be of an older level.
	LabelLostChanges = "meshswarm.lost-changes"
)

// LostChanges describes what the repair of a damaged Raft log drops.
type LostChanges struct {
	Count uint64 `json:"Count"`
	// Uncertain is set if there may be more than Count.
	Uncertain bool `json:"Uncertain,omitempty"`
	// Since is the time of the first, and Repaired that of the repair.
	Since    time.Time `json:"Since"`
	Repaired time.Time `json:"Repaired"`
}

// LostChangesOf returns the record in a swarm's labels; nil if there is none.
func LostChangesOf(labels map[string]string) *LostChanges {
	var lost *LostChanges
	if json.Unmarshal([]byte(labels[LabelLostChanges]), &lost) != nil {
		return nil
	}
	return lost
}

// String says how many changes are lost, and since when.
func (l LostChanges) String() string {
	amount := fmt.Sprintf("%d changes", l.Count)
	if l.Count == 1 {
		amount = "1 change"
	}
	switch {
	case l.Uncertain && l.Count == 0:
		amount = "any changes"
	case l.Uncertain:
		amount = "at least " + amount
	}
	return amount + " made since " + l.Since.UTC().Format("2006-01-02 15:04:05 MST")
}
