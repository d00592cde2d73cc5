package state

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestAssignedPools(t *testing.T) {
	network := func(id, subnet string) *Network {
		return &Network{ID: id, IPAM: &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: subnet}}}}
	}
	pool := netip.MustParsePrefix("10.232.0.0/13")
	cluster := &Cluster{ID: "swarm", DefaultAddrPool: []netip.Prefix{pool}}
	v := New().View().With([]Object{
		cluster, network("usual", "10.232.1.0/24"), network("chosen", "172.20.0.0/16"), &Network{ID: "unallocated"},
	})

	for name, c := range map[string]struct {
		site         string
		allowsByPool bool
		want         []netip.Prefix
	}{
		"with allow": {
			site: "a.test:80,allow=10.0.0.0/8", allowsByPool: true,
			want: []netip.Prefix{pool, cluster.UniqueLocal(), netip.MustParsePrefix("172.20.0.0/16")},
		},
		"without allow":        {site: "a.test:80", allowsByPool: true},
		"from before the rule": {site: "a.test:80,allow=10.0.0.0/8"},
	} {
		s := &Service{AllowsByPool: c.allowsByPool}
		s.Spec.Labels = map[string]string{LabelWeb: c.site}
		if got := v.AssignedWeb(s).Pools; !slices.Equal(got, c.want) {
			t.Errorf("%s: the pools are %v, want %v", name, got, c.want)
		}
	}
}
