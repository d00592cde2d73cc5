package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestExpiryProblems(t *testing.T) {
	for want, user := range map[string]api.ExpiringUser{
		"warning ends the access of ci in 3 days":   {Expires: now.Add(72 * time.Hour)},
		"warning ended the access of ci 3 days ago": {Expires: now.Add(-72 * time.Hour)},
		"info ends the access of ci in 2 hours":     {Expires: now.Add(2 * time.Hour), Brief: true},
	} {
		user.Name = "ci"
		_, found := Public(Swarm{Stats: api.Stats{ExpiringUsers: []api.ExpiringUser{user}}}, now)
		if len(found) != 1 || !strings.HasPrefix(found[0].Severity+" "+found[0].Text, want) {
			t.Errorf("%+v, want %s", found, want)
		}
	}
}

func TestDiscardProblems(t *testing.T) {
	for _, tt := range []struct {
		state     swarm.NodeState
		err, want string
	}{
		{swarm.NodeStateDown, "no session", "info was removed with its stack, and node n deletes it when it is back"},
		{swarm.NodeStateReady, "in use", "warning was removed with its stack, but node n cannot delete it: in use"},
	} {
		nodes := []swarm.Node{{ID: "n", Status: swarm.NodeStatus{State: tt.state}}}
		p := discardProblems(nodes, []api.NodeDiscard{{NodeID: "n", Name: "db", Err: tt.err}})[0]
		if got := p.Severity + " " + p.Text; got != tt.want {
			t.Errorf("%q, want %q", got, tt.want)
		}
	}
}
