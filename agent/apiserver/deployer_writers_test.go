package apiserver

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
)

// TestDeployerCannotShareData: an admin has granted a path on one node, and another stack has that path on another.
// The deployer's requests pass through a manager that does not lead.
func TestDeployerCannotShareData(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	nodes := sw.leader.store.View().Nodes()
	on := func(node int) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==" + nodes[node].ID}}
		}
	}
	create(t, sw.admin, stackSpec("shop", "db", mountAt(mount.TypeBind, "/srv/pg"), on(0)))
	create(t, sw.admin, stackSpec("shop_eu", "db", mountAt(mount.TypeBind, "/srv/pg"), on(1)))
	index := sw.leader.store.Index()

	for refusal, spec := range map[string]swarm.ServiceSpec{
		"something outside your stacks":   stackSpec("shop", "db", mountAt(mount.TypeBind, "/srv/pg"), on(1)),
		"path /srv/pg/wal needs an admin": stackSpec("shop", "db", mountAt(mount.TypeBind, "/srv/pg/wal"), on(1)),
		"shop_eu_data does not belong":    stackSpec("shop", "db", mountAt(mount.TypeVolume, "shop_eu_data")),
	} {
		confirmed := deployOf(spec)
		confirmed.ShareData = true
		text, _ := json.Marshal(spec)
		changes := []api.Change{{Do: "update", Kind: "service", Spec: text}}

		for request, body := range map[string]any{
			sw.updatePath("shop_db"):             spec,
			"POST /meshswarm/stacks/shop/submit": confirmed,
			"POST /meshswarm/dry-run":            api.DryRunRequest{Stack: "shop", Changes: changes, ShareData: true},
		} {
			_, answer := sw.send(t, request, body)
			if !strings.Contains(answer, refusal) || strings.Contains(answer, "stack shop_eu") {
				t.Errorf("%s: got %s, want %q without the other stack", request, answer, refusal)
			}
		}
	}

	if sw.leader.store.Index() != index {
		t.Error("the store has changed")
	}
}
