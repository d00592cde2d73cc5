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
		{}:                            "<nil>",
		{Manager: true, Managers: 1}:  "<nil>",
		{Manager: true, Managers: 2}:  "one of 2 managers",
		{Manager: true, Locked: true}: "a locked manager",
	} {
		if err := checkNotNeeded(t.Context(), owner{}, member); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %s", member, err, want)
		}
	}
}
