package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent"
)

// scripts/test-dist.sh removes real nodes.
func TestStoppedManagerIsNeeded(t *testing.T) {
	for member, want := range map[agent.LastMembership]string{
		{}:                                     "<nil>",
		{Manager: true, Managers: 1, Nodes: 1}: "<nil>",
		{Manager: true, Managers: 1, Nodes: 3}: "the only manager of 3 nodes",
		{Manager: true, Managers: 2, Nodes: 3}: "one of 2 managers",
		{Manager: true, Locked: true}:          "a locked manager",
	} {
		err := checkNotNeeded(t.Context(), "/my node", owner{}, member)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %s", member, err, want)
		}
		if err != nil && !strings.Contains(err.Error(), "`meshswarm up --data-dir '/my node' --detach`") {
			t.Errorf("%+v: %v: that command starts another node", member, err)
		}
	}
}
