package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/network"
)

func TestRoomIn(t *testing.T) {
	for want, configs := range map[int][]network.IPAMConfig{
		0:   {{Subnet: "fd00::/64"}},
		253: {{Subnet: "10.0.0.0/24", Gateway: "10.0.0.1"}, {Subnet: "fd00::/64"}},
		127: {{Subnet: "10.0.0.0/24", IPRange: "10.0.0.128/25"}},
		4:   {{Subnet: "10.0.0.0/29", AuxAddress: map[string]string{"printer": "10.0.0.5"}}},
		10:  {{Subnet: "10.0.0.0/29"}, {Subnet: "10.0.1.0/29"}},
	} {
		if got, known := roomIn(network.IPAM{Config: configs}); got != want || known != (want > 0) {
			t.Errorf("%v: %d, %v", configs, got, known)
		}
	}
}

func TestNetworkRoom(t *testing.T) {
	small := network.IPAM{Config: []network.IPAMConfig{{Subnet: "10.0.0.0/29"}}}
	for name, c := range map[string]struct {
		running, files   string
		exists, own      bool
		prune            bool
		refusal, warning string
	}{
		"a new network":  {files: "a: {image: i, scale: 900}"},
		"it fits":        {files: "a: {image: i, scale: 3}", exists: true},
		"it just fits":   {files: "a: {image: i, scale: 4}", exists: true, warning: "start-first update finds none"},
		"it is too full": {files: "a: {image: i, scale: 5}", exists: true, refusal: "{default: {name: s_default-2}}"},
		"its own subnet": {files: "a: {image: i, scale: 5}", own: true, refusal: "and its services need 6"},
		"it was too full before": {running: "a: {image: i, scale: 6}", files: "a: {image: i, scale: 5}", exists: true,
			warning: "need 6"},
		"with another service": {running: "b: {image: i}", files: "a: {image: i, scale: 3}", exists: true,
			refusal: "need 6"},
		"which is removed": {running: "b: {image: i}", files: "a: {image: i, scale: 3}", exists: true, prune: true},
	} {
		plan := planOver(t, loadServices(t, c.files), c.running)
		var warnings strings.Builder
		plan.p.Err, plan.have.all = &warnings, plan.have.sortedServices()
		if c.exists {
			plan.have.networks = map[string]network.Summary{"s_default": {IPAM: small}}
		}
		if c.own {
			plan.stack.Networks[0].Options.IPAM = &small
		}
		if c.prune {
			plan.removed = plan.have.all
		}
		err := plan.checkNetworkRoom(t.Context())
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: got %v, want %q", name, err, c.refusal)
		}
		if got := warnings.String(); (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
			t.Errorf("%s: the warnings are %q, want %q", name, got, c.warning)
		}
	}
}
