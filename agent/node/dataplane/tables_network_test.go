package dataplane

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
)

func TestChangeRebuildsOnlyItsNetworks(t *testing.T) {
	setState := func(task string) func(view) {
		return func(v view) {
			e := v.Endpoints[task]
			e.State = state.EndpointDraining
			v.Endpoints[task] = e
		}
	}
	for name, c := range map[string]struct {
		change func(view)
		want   []string
	}{
		"nothing":                {func(view) {}, nil},
		"a task in one network":  {setState("r1"), []string{"app"}},
		"a task in two networks": {setState("w1"), []string{"app", "in"}},
		"a removed task":         {func(v view) { delete(v.Endpoints, "r0") }, []string{"app"}},
		"a removed service":      {func(v view) { delete(v.Services, "redis") }, []string{"app"}},
		"a removed network":      {func(v view) { delete(v.Networks, "app") }, nil},
		"a new network": {func(v view) {
			v.Networks["new"] = state.AssignedNetwork{ID: "new"}
		}, []string{"new"}},
		"a service with only an alias": {func(v view) {
			aliases := map[string][]string{"app": {"batch"}}
			v.Services["job"] = state.AssignedService{ID: "job", Name: "job", Aliases: aliases}
		}, []string{"app"}},
		"a service elsewhere": {func(v view) {
			vips := map[string][]netip.Addr{"other": {addr("10.0.17.2")}}
			v.Services["far"] = state.AssignedService{ID: "far", Name: "far", VIPs: vips}
		}, nil},
		"a node's address": {func(v view) {
			v.Nodes["n2"] = state.AssignedNode{ID: "n2", Mesh: state.MeshIdentity{Addr: addr("100.127.0.9")}}
		}, []string{"app", "in"}},
	} {
		t.Run(name, func(t *testing.T) {
			v := sample(t)
			v.built = builtNetworks{}
			before := v.tables()
			old := map[uintptr]bool{}
			for _, n := range before.Networks {
				old[reflect.ValueOf(n.Names).Pointer()] = true
			}
			c.change(v)
			got := v.tables()
			var rebuilt []string
			for _, n := range got.Networks {
				if !old[reflect.ValueOf(n.Names).Pointer()] {
					rebuilt = append(rebuilt, n.ID)
				}
			}
			if !slices.Equal(rebuilt, c.want) {
				t.Errorf("rebuilt %v of %d networks, want %v", rebuilt, len(before.Networks), c.want)
			}
			v.built = nil
			if d := cmp.Diff(v.tables(), got, cmpAddrs); d != "" {
				t.Errorf("tables (-from scratch +updated):\n%s", d)
			}
		})
	}
}
