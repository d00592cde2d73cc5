package dataplane

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestIngressDoesNotOpenAnInternalTask(t *testing.T) {
	known := map[string]state.AssignedNetwork{"open": {}, "back": {Internal: true}, "ingress": {Ingress: true}}
	find := func(id string) (state.AssignedNetwork, bool) {
		n, ok := known[id]
		return n, ok
	}

	for _, tt := range []struct {
		networks          string
		isContainer, want bool
	}{
		{networks: "back", want: true},
		{networks: "back ingress", want: true},
		{networks: "back open ingress"},
		{networks: "ingress"},
		{networks: "back ingress", isContainer: true, want: true},
		{networks: "ingress", isContainer: true, want: true},
		{networks: "open ingress", isContainer: true},
	} {
		var spec swarm.TaskSpec
		if tt.isContainer {
			spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{}
		}
		if got := isInternal(&spec, strings.Fields(tt.networks), find); got != tt.want {
			t.Errorf("isInternal(%q) of a container (%t) = %t, want %t", tt.networks, tt.isContainer, got, tt.want)
		}
	}
}
