package scope

import (
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

func TestNamingTheMachineNeedsAnAdmin(t *testing.T) {
	const gateway = `"Hosts":["host-gateway db"]`
	spec := specOf(t, "shop_given", "shop", `"Hosts":["host-gateway a","10.0.0.1 b"]`)
	given := &state.Service{ID: "given", Spec: *spec}
	given.Machine = state.MachineRule{ClosedFrom: state.ClosedForAll, Approved: []string{"host host-gateway"}}
	v := testSwarm(t, given)

	for _, c := range []struct{ name, fields, want string }{
		{"shop_web", gateway, "needs an admin"},
		{"shop_web", `"Hosts":["::ffff:192.0.2.1 db"]`, "at 192.0.2.1 needs an admin"},
		{"shop_web", label(egress.Label, "192.0.2.1:5432"), "x-egress: access to the node's machine"},
		{"shop_web", `"Hosts":["192.0.2.2 db","127.0.0.1 self"]`, ""},
		{"shop_web", label(egress.Label, "192.0.2.0/24"), ""},
		{"shop_given", gateway, ""},
	} {
		denials := NewChecker(v, shop, engines).Service(specOf(t, c.name, "shop", c.fields))
		wantText(t, c.name+" with "+c.fields, texts(denials), c.want)
	}

	hosts := []string{"db:host-gateway", "other:10.0.0.1"}
	for stack, want := range map[string][]string{"shop": {"host-gateway"}, "preview-1": nil} {
		if got := ApprovedHosts(v, stack, hosts); !slices.Equal(got, want) {
			t.Errorf("a build of %s may use %q, want %q", stack, got, want)
		}
	}
}
