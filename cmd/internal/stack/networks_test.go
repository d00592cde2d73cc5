package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/network"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

func TestExistingNetworkHasToBeAsInternalAsInTheFiles(t *testing.T) {
	for _, c := range []struct {
		have, want bool
		refusal    string
	}{
		{have: false, want: false},
		{have: true, want: true},
		{have: false, want: true, refusal: "network s_back is not internal"},
		{have: true, want: false, refusal: "network s_back is internal"},
	} {
		back := compose.Network{Key: "back", Name: "s_back", Options: network.CreateOptions{Internal: c.want}}
		plan := planOver(t, &compose.Stack{Networks: []compose.Network{back}}, "")
		plan.have.networks = map[string]network.Summary{"s_back": {Internal: c.have}}

		err := plan.planNetworks(t.Context())
		if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("internal from %t to %t: got %v, want %q", c.have, c.want, err, c.refusal)
		}
	}
}
