package health

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestLeaderlessNamesOldManagers(t *testing.T) {
	managers := []api.ManagerProbe{{ID: "a", Answers: true}, {ID: "b"}, {ID: "c"}}
	if found := Leaderless(managers); len(found) != 1 {
		t.Errorf("with managers that are down: %+v, want only the missing leader", found)
	}

	managers[2].OldAt = "192.0.2.3:2377"
	found := Leaderless(managers)
	if len(found) != 2 || found[1].Severity != Error || !strings.Contains(found[1].Text, "(192.0.2.3:2377)") {
		t.Errorf("with an old manager: %+v, want an error that names it", found)
	}
}
