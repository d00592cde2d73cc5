package sched

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestSubnetForAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		addresses string
		taken     []string
		want      string
	}{
		"no label":         {want: "10.0.0.0/24"},
		"few":              {addresses: "3", want: "10.0.0.0/24"},
		"just fits":        {addresses: "253", want: "10.0.0.0/24"},
		"one more":         {addresses: "254", want: "10.0.0.0/23"},
		"beside another":   {addresses: "675", taken: []string{"10.0.0.0/24"}, want: "10.0.4.0/22"},
		"too many":         {addresses: "9223372036854775807", want: "10.0.0.0/16"},
		"not a number":     {addresses: "many", want: "10.0.0.0/24"},
		"a negative value": {addresses: "-5", want: "10.0.0.0/24"},
		"a pool without room": {addresses: "60000", want: "10.255.128.0/17", taken: []string{"10.0.0.0/9",
			"10.128.0.0/10", "10.192.0.0/11", "10.224.0.0/12", "10.240.0.0/13", "10.248.0.0/14", "10.252.0.0/15",
			"10.254.0.0/16", "10.255.0.0/17"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			defer func() { w.close() }()
			for _, subnet := range c.taken {
				other := &state.Network{ID: subnet}
				other.Spec.Name = subnet
				other.Spec.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: subnet}}}
				w.apply(state.Op{Action: state.Create, Object: other})
			}
			n := &state.Network{ID: "net"}
			n.Spec.Name, n.Spec.Labels = "net", map[string]string{state.LabelAddresses: c.addresses}
			w.apply(state.Op{Action: state.Create, Object: n})
			w.settle()
			if got := Subnets(w.store.View().Network("net")); len(got) != 1 || got[0].String() != c.want {
				t.Errorf("got %v, want %s", got, c.want)
			}
		})
	}
}
