package state

import "time"

// Rebalance requests that some tasks of a service are replaced on other nodes, by the rules of its updates.
type Rebalance struct {
	Requested time.Time `json:"Requested"`
	// Tasks are the IDs of those to replace.
	Tasks []string `json:"Tasks"`
}

// Move is a replica that a rebalance replaces on another node.
type Move struct {
	TaskID string `json:"TaskID"`
	Slot   int    `json:"Slot"`
	// From is the ID of the node that it leaves.
	From string `json:"From"`
}
