package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestFixedAddresses(t *testing.T) {
	const file = `
services:
  a: {image: a, networks: {lan: {ipv4_address: 10.9.0.10}}}
  b: {image: b, networks: {%s}}
networks:
  lan:
    enable_ipv6: true
    ipam:
      config:
        - {subnet: 10.9.0.0/24, ip_range: 10.9.0.128/25, aux_addresses: {nas: 10.9.0.7}}
        - {subnet: "fd00:9::/64", gateway: "fd00:9::fe"}
  plain: {}
  other: {external: true}
`
	for _, tt := range []struct{ networks, label, refusal string }{
		{networks: `lan: {ipv4_address: 10.9.0.53, ipv6_address: "fd00:9::1"}`, label: "10.9.0.53,fd00:9::1"},
		{networks: "lan: {ipv4_address: 10.9.0.53}, other: {ipv4_address: 10.1.1.1}", label: "10.9.0.53,10.1.1.1"},
		{networks: "lan: {ipv4_address: 10.9.0.10}", refusal: "service a has 10.9.0.10, too"},
		{networks: "lan: {ipv4_address: 10.9.1.53}", refusal: "outside network lan: choose an address in 10.9.0.0/24"},
		{networks: "lan: {ipv4_address: 10.9.0.0}", refusal: "is the base address"},
		{networks: "lan: {ipv4_address: 10.9.0.1}", refusal: "is the gateway"},
		{networks: `lan: {ipv6_address: "fd00:9::fe"}`, refusal: "is the gateway"},
		{networks: "lan: {ipv4_address: 10.9.0.7}", refusal: "is an auxiliary address"},
		{networks: "lan: {ipv4_address: 10.9.0.255}", refusal: "is the broadcast address"},
		{networks: `lan: {ipv4_address: "fd00:9::53"}`, refusal: "is not an IPv4 address"},
		{networks: "plain: {ipv4_address: 10.9.0.53}", refusal: "network plain has no subnet for 10.9.0.53"},
	} {
		t.Run(tt.networks, func(t *testing.T) {
			text := strings.NewReader(fmt.Sprintf(file, tt.networks))
			stack, err := Load(t.Context(), Source{Files: []string{"-"}, Stdin: text, Stack: "mail"})
			if tt.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), tt.refusal) {
					t.Fatalf("got %v, want a refusal with %q", err, tt.refusal)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}

			if got := stack.Services[1].Spec.Labels[state.LabelFixedAddresses]; got != tt.label {
				t.Errorf("the label is %q, want %q", got, tt.label)
			}
		})
	}
}

func TestNameServerThatNobodyHas(t *testing.T) {
	const file = `
services:
  app: {image: a, dns: [%s]}
  resolver: {image: b, networks: {default: {ipv4_address: 10.9.0.53}}}
networks:
  default: {ipam: {config: [{subnet: 10.9.0.0/24}]}}
`
	for server, isWrong := range map[string]bool{
		"10.9.0.54": true, "10.9.0.53": false, "10.9.0.1": false, "192.0.2.53": false,
	} {
		text := strings.NewReader(fmt.Sprintf(file, server))
		stack, err := Load(t.Context(), Source{Files: []string{"-"}, Stdin: text, Stack: "mail"})
		if err != nil {
			t.Fatal(err)
		}

		warns := strings.Contains(strings.Join(stack.Cautions, "\n"), "no service has the address "+server)
		if warns != isWrong {
			t.Errorf("with dns %s, a deploy prints %q", server, stack.Cautions)
		}
	}
}
