package local

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
)

// scripts/test/dist.sh removes real nodes.
func TestStoppedManagerIsNeeded(t *testing.T) {
	for member, want := range map[agent.LastMembership]string{
		{}:                                     "<nil>",
		{Manager: true, Managers: 1, Nodes: 1}: "<nil>",
		{Manager: true, Managers: 1, Nodes: 3}: "the only manager of 3 nodes",
		{Manager: true, Managers: 2, Nodes: 3}: "one of 2 managers",
		{Manager: true, Locked: true}:          "a locked manager",
	} {
		err := checkNotNeeded(t.Context(), "/my node", nodelock.Owner{Socket: "/its socket"}, member)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %s", member, err, want)
		}
		for _, command := range []string{"up --data-dir '/my node' --detach", "-H 'unix:///its socket' leave"} {
			if err != nil && !strings.Contains(err.Error(), "`meshswarm "+command) {
				t.Errorf("%+v: %v: the advice is for another node", member, err)
			}
		}
	}
}

func TestRunningManagerIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		swarm    string
		managers int
		want     string
	}{
		"alone":          {`"ControlAvailable":true,"Managers":1,"Nodes":1`, 1, "<nil>"},
		"with workers":   {`"ControlAvailable":true,"Managers":1,"Nodes":2`, 1, "the only manager"},
		"one of three":   {`"ControlAvailable":true,"Managers":3,"Nodes":3`, 3, "node demote n1`"},
		"without leader": {`"LocalNodeState":"active"`, 3, "demote it first"},
		"locked":         {`"LocalNodeState":"locked"`, 0, "majority: unlock it"},
	} {
		dir := t.TempDir()
		if err := errors.Join(os.MkdirAll(dir+"/GET/nodes", 0o700),
			os.WriteFile(dir+"/GET/nodes/n1.json", []byte(`{"ID":"n1","Spec":{"Role":"manager"}}`), 0o600),
			os.WriteFile(dir+"/GET/info.json", []byte(`{"Swarm":{`+c.swarm+`}}`), 0o600)); err != nil {
			t.Fatal(err)
		}
		node, err := nodetest.Start(dir+"/s", dir)
		if err != nil {
			t.Fatal(err)
		}
		err = checkNotNeeded(t.Context(), dir, nodelock.Owner{Socket: dir + "/s", Locked: true},
			agent.LastMembership{NodeID: "n1", Manager: true, Managers: c.managers})
		node.Stop()
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
}
