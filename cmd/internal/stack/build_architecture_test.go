package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestArchitectureNote(t *testing.T) {
	for name, c := range map[string]struct {
		architecture string
		availability swarm.NodeAvailability
		noted        bool
	}{
		"another architecture": {"aarch64", swarm.NodeAvailabilityActive, true},
		"the same":             {"x86_64", swarm.NodeAvailabilityActive, false},
		"another spelling":     {"amd64", swarm.NodeAvailabilityActive, false},
		"a drained node":       {"aarch64", swarm.NodeAvailabilityDrain, false},
	} {
		t.Run(name, func(t *testing.T) {
			var n swarm.Node
			n.Description.Hostname, n.Description.Platform.Architecture = "pi", c.architecture
			n.Spec.Availability = c.availability
			got := architectureNote([]string{"web"}, "x86_64", []swarm.Node{n})
			const want = "service web has an image that was built for amd64 only, which keeps tasks and copies of " +
				"their volumes off pi:"
			if (c.noted && !strings.Contains(got, want)) || (!c.noted && got != "") {
				t.Errorf("got %q", got)
			}
		})
	}
}
