package api

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/raft/state"
)

// A leader of 0.4 would refuse every later update of a service with a habit that it does not know.
func TestLaterHabitsNeedTheirLevel(t *testing.T) {
	fc, c := startManager(t)
	for _, habit := range []string{"peers", "binds"} {
		s := spec(habit, withLabel(state.LabelHabits, "names,"+habit))
		setLevel(t, fc, state.RunLevel-1)
		_, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
		if err == nil || !strings.Contains(err.Error(), "needs meshswarm 0.5 on all nodes") {
			t.Errorf("%s in a swarm of 0.4: %v", habit, err)
		}
		setLevel(t, fc, state.RunLevel)
		create(t, c, s)
	}
}
