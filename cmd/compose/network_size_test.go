package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestNetworkSize(t *testing.T) {
	for name, c := range map[string]struct {
		services               int
		service, network, want string
	}{
		"a small stack":      {services: 56},
		"many services":      {services: 150, want: "675"},
		"many replicas":      {services: 1, service: "scale: 200", want: "601"},
		"no virtual IPs":     {services: 100, service: "deploy: {endpoint_mode: dnsrr}", want: "300"},
		"its own subnet":     {services: 1, service: "scale: 200", network: "ipam: {config: [subnet: 10.1.0.0/24]}"},
		"its own label":      {services: 1, service: "scale: 200", network: ownSize, want: "5000"},
		"an external one":    {services: 1, service: "scale: 200", network: "external: true"},
		"only one with IPv6": {services: 1, service: "scale: 200", network: ownIPv6, want: "601"},
	} {
		file := "networks: {default: {" + c.network + "}, side: }\nservices:\n  aside: {image: x, networks: [side]}\n"
		for i := range c.services {
			file += fmt.Sprintf("  s%d: {image: x, %s}\n", i, c.service)
		}
		stack, err := Load(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(file), Stack: "shop"})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for i, want := range []string{c.want, ""} {
			if n := stack.Networks[i]; n.Options.Labels[state.LabelAddresses] != want {
				t.Errorf("%s: network %s has the labels %v, want %q addresses", name, n.Key, n.Options.Labels, want)
			}
		}
	}
}

const (
	ownSize = "labels: {" + state.LabelAddresses + ": '5000'}"
	ownIPv6 = "enable_ipv6: true, ipam: {config: [subnet: 'fd00::/64']}"
)
