package api

import (
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// Sleeper is a stack that may sleep.
type Sleeper struct {
	// Phase is empty while all its services are awake.
	Phase state.SleepPhase `json:"Phase,omitempty"`
	// Woken is when it last woke up, and Cause continues the words "woken by". Client is who that was, if anyone.
	Woken  time.Time `json:"Woken,omitzero"`
	Cause  string    `json:"Cause,omitempty"`
	Client string    `json:"Client,omitempty"`
	// KeptAwakeBy is the ID of a service that prevents all sleep. It would lose files in a stop if LosesFiles is set,
	// and otherwise has no idle time.
	KeptAwakeBy string `json:"KeptAwakeBy,omitempty"`
	LosesFiles  bool   `json:"LosesFiles,omitempty"`
}

// WokenBy returns Cause with Client.
func (s Sleeper) WokenBy() string {
	if s.Client == "" {
		return s.Cause
	}
	return s.Cause + " from " + s.Client
}
