package api

import "context"

// Pace describes how well a node keeps up with its work.
type Pace struct {
	// Starved is set if the node has waited for a processor for most of the last minute.
	Starved bool `json:"Starved,omitempty"`
	// RaftWrite is how long a manager's recent synced writes took, in seconds; 0 if it has made none.
	RaftWrite float64 `json:"RaftWrite,omitempty"`
	// Elections is how many elections a manager has seen in the last five minutes, or since its start.
	Elections int `json:"Elections,omitempty"`
}

// ManagerProbe is a voting manager, as another manager finds it.
type ManagerProbe struct {
	ID      string `json:"ID"`
	Answers bool   `json:"Answers"`
	// OldAt is the address of a manager that runs, but is too old to vote together with this one. It does not answer.
	OldAt string `json:"OldAt,omitempty"`
	// Hostname and Pace are absent if it does not answer.
	Hostname string `json:"Hostname,omitempty"`
	Pace     Pace   `json:"Pace,omitzero"`
}

// Managers has the node ask all voting managers about themselves. It needs no leader, and is empty on a worker.
func (c Client) Managers(ctx context.Context) ([]ManagerProbe, error) {
	return Ask[[]ManagerProbe](ctx, c, RouteManagers.Request())
}
