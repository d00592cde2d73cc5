package apiserver

import (
	"encoding/json"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// TestAuditOfDeploy: a deploy's services are recorded with the request's caller, whatever its query says.
func TestAuditOfDeploy(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n, log := usersNode(t, fc), access.AuditLog{Dir: t.TempDir()}
	_, c := start(t, Config{Node: n, DataDir: log.Dir, Engine: startEngine(t, endlessEngine())})
	ada := addUser(t, socketOf(c), n, access.Rights{Name: "ada", Role: access.Admin})
	request, _ := json.Marshal(deployWithLogin(spec("shop_web", withLabel(state.LabelStack, "shop")), ""))
	ada.do(t, "POST /meshswarm/stacks/shop/submit?user=bob&via=socket&addr=elsewhere", string(request))

	byAction := map[string]access.Entry{}
	polltest.Until(t, "the entries of the stack and its service", func() bool {
		entries, _ := log.Entries()
		for _, e := range entries {
			byAction[e.Action] = e
		}
		return byAction["stack deploy"].Object == "shop" && byAction["service create"].Object == "shop_web"
	})
	stack, got := byAction["stack deploy"], byAction["service create"]
	want := access.Entry{
		Time: got.Time, Who: "ada", Via: access.ViaAccess, From: stack.From,
		Action: "service create", Object: "shop_web", Status: 201,
	}
	if got != want || got.Time.Before(stack.Time) {
		t.Errorf("after %+v: %+v, want %+v", stack, got, want)
	}
}
