package state

import (
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Verification is the schedule of `backup --verify`, and the outcome of its last run.
type Verification struct {
	// Every is the time between two runs, and Due is when the next one begins. Both are zero without a schedule.
	Every time.Duration `json:"Every,omitempty"`
	Due   time.Time     `json:"Due,omitzero"`
	// Last is when the last run ended, and Passed when the last one without a failure did.
	Last   time.Time     `json:"Last,omitzero"`
	Passed time.Time     `json:"Passed,omitzero"`
	Took   time.Duration `json:"Took,omitempty"`
	// Age is how old the oldest volume's data was in the last run.
	Age time.Duration `json:"Age,omitempty"`
	// Err is the first failure of the last run, and Remedy is what to do about it. Unstarted names a database that it
	// has only read, and says why.
	Err       string `json:"Err,omitempty"`
	Remedy    string `json:"Remedy,omitempty"`
	Unstarted string `json:"Unstarted,omitempty"`
	// Reasons has the private parts of these texts.
	Reasons reason.Table `json:"Reasons,omitempty"`
}
