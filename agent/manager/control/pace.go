package control

import (
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/state"
)

// Raft is what a manager knows even without a leader or a store (manager.Cluster).
type Raft interface {
	Members() []state.Member
	// Timing returns how long a synced write takes, and the number of elections in the last five minutes.
	Timing() (write time.Duration, elections int)
}

// PaceOf returns how well this node keeps up.
func PaceOf(st Status) api.Pace {
	pace := api.Pace{Starved: lag.Process.Starved()}
	if st.Raft != nil {
		write, elections := st.Raft.Timing()
		pace.RaftWrite, pace.Elections = write.Seconds(), elections
	}
	return pace
}
