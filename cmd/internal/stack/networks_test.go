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

func TestExistingNetworkHasToHaveTheSubnetsOfTheFiles(t *testing.T) {
	have := network.IPAM{Config: []network.IPAMConfig{{Subnet: "10.1.0.0/24"}, {Subnet: "fd00:a::/64"}}}
	for subnet, isRefused := range map[string]bool{
		"": false, "10.1.0.0/24": false, "10.1.0.1/24": false, "FD00:A:0::/64": false,
		"10.2.0.0/24": true, "10.1.0.0/16": true,
	} {
		back := compose.Network{Key: "back", Name: "s_back"}
		back.Options.IPAM = &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet}}}
		plan := planOver(t, &compose.Stack{Networks: []compose.Network{back}}, "")
		plan.have.networks = map[string]network.Summary{"s_back": {IPAM: have}}

		err := plan.planNetworks(t.Context())
		if (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "have the subnet "+subnet)) {
			t.Errorf("subnet %q: got %v, want a refusal: %t", subnet, err, isRefused)
		}
	}
}
