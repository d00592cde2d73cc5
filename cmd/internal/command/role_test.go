package command

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestRefusalOf(t *testing.T) {
	admin, viewer := api.Rights{Role: api.RoleAdmin}, api.Rights{Name: "vic", Role: api.RoleViewer}
	deployer := api.Rights{Name: "ci", Role: api.RoleDeployer, Scope: &state.Scope{Stacks: []string{"shop"}}}
	for _, c := range []struct {
		who           api.Rights
		command, want string
	}{
		{admin, "node rm", "<nil>"},
		{viewer, "stack rm", "vic is a viewer, and this is for admins: ask an admin to run `meshswarm stack rm`"},
		{deployer, "stack rm", "<nil>"},
		{deployer, "login", "<nil>"},
		{deployer, "join-token", "ci may only deploy and operate shop, and this is for admins"},
	} {
		if got := fmt.Sprint(refusalOf(c.who, c.command)); !strings.Contains(got, c.want) {
			t.Errorf("%s, %s: %s", c.who.Role, c.command, got)
		}
	}
}
