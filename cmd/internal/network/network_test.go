package network

import (
	"testing"

	"github.com/docker/docker/api/types/network"
	"github.com/google/go-cmp/cmp"
)

func TestIPAMConfigs(t *testing.T) {
	got, err := ipamConfigs([]string{"10.1.0.0/24", "fd00::/64"}, []string{"10.1.0.128/25"},
		[]string{"fd00::1", "10.1.0.1"}, map[string]string{"x": "10.1.0.9"})
	want := []network.IPAMConfig{
		{Subnet: "10.1.0.0/24", IPRange: "10.1.0.128/25", Gateway: "10.1.0.1",
			AuxAddress: map[string]string{"x": "10.1.0.9"}},
		{Subnet: "fd00::/64", Gateway: "fd00::1", AuxAddress: map[string]string{}},
	}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Error(diff, err)
	}
	for name, call := range map[string]func() ([]network.IPAMConfig, error){
		"overlap": func() ([]network.IPAMConfig, error) {
			return ipamConfigs([]string{"10.1.0.0/16", "10.1.2.0/24"}, nil, nil, nil)
		},
		"bad subnet": func() ([]network.IPAMConfig, error) { return ipamConfigs([]string{"10.1"}, nil, nil, nil) },
		"two gateways": func() ([]network.IPAMConfig, error) {
			return ipamConfigs([]string{"10.1.0.0/16"}, nil, []string{"10.1.0.1", "10.1.0.2"}, nil)
		},
		"no subnet": func() ([]network.IPAMConfig, error) { return ipamConfigs(nil, nil, []string{"10.1.0.1"}, nil) },
		"bad address": func() ([]network.IPAMConfig, error) {
			return ipamConfigs([]string{"10.1.0.0/16"}, nil, nil, map[string]string{"a": "b"})
		},
	} {
		if got, err := call(); err == nil {
			t.Errorf("%s: %v", name, got)
		}
	}
}
