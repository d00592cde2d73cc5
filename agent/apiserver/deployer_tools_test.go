package apiserver

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// TestDeployersTools: the image and the volumes of a one-off command pass the same rules as those of a service.
func TestDeployersTools(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	cluster := sw.leader.store.View().Cluster().Clone()
	cluster.Level = state.Level
	sw.leader.change(t, cluster)
	node := sw.leader.store.View().Task("shop-task").NodeID
	tool := func(task, image string) api.OneOffSpec {
		return api.OneOffSpec{Beside: task, Image: image}
	}
	withVolume := func(name string) api.OneOffSpec {
		return api.OneOffSpec{
			Command: []string{"ls"}, Node: node,
			Volumes: []api.OneOffVolume{{Name: name, Target: "/other"}},
		}
	}

	for name, c := range map[string]struct {
		spec   api.OneOffSpec
		status int
		shows  string
	}{
		"its own image":          {tool("shop-task", shopImage), 201, "TaskID"},
		"another stack's image":  {tool("shop-task", "meshswarm.alt/shop_eu/web.alt:1"), 403, "the image"},
		"another stack's task":   {tool("shop_eu-task", shopImage), 409, "no such task"},
		"its own volume":         {withVolume("shop_data"), 201, "TaskID"},
		"another stack's volume": {withVolume("shop_eu_data"), 403, "shop_eu_data"},
		"a path":                 {withVolume("/etc"), 400, ""},
	} {
		wantAnswer(t, name, c.status, c.shows)(sw.send(t, "POST /meshswarm/services/shop_web/command", c.spec))
	}
}
