package apiserver

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
)

// A swarm on machines in 10.0.0.0/24 moves its ingress network.
func TestMoveIngress(t *testing.T) {
	fc := newFakeCluster(t)
	_, c := start(t, Config{Node: managerNode(fc)})
	in, node := fc.store.View().NetworkByName("ingress").Clone(), fc.store.View().Node(testWorker).Clone()
	in.IPAM = in.Spec.IPAMOptions
	for _, p := range []string{"0.0.0.0/1", "10.0.0.0/24", "10.232.5.0/24"} {
		node.HostPrefixes = append(node.HostPrefixes, netip.MustParsePrefix(p))
	}
	fc.change(t, in)
	fc.change(t, node)
	want := []api.Overlap{{Network: "ingress", Ingress: true, Subnet: "10.0.0.0/20", Node: "node2",
		Route: "10.0.0.0/24"}}
	if got := control.SwarmOverlaps(fc.store.View()); !slices.Equal(got, want) {
		t.Errorf("overlaps: %+v", got)
	}
	ids, addr := map[string]string{}, netip.MustParseAddr("10.0.0.2")
	for _, name := range []string{"web", "stuck"} {
		ids[name], addr = create(t, c, spec(name)), addr.Next()
		fc.apply(t, state.Op{Action: state.Create, Object: &state.Task{
			ID: name + "1", ServiceID: ids[name], Slot: 1, NodeID: testWorker, DesiredState: swarm.TaskStateRunning,
			SpecVersion: fc.store.View().Service(ids[name]).SpecVersion,
			Status:      swarm.TaskStatus{State: swarm.TaskStateRunning},
			Networks:    []state.Attachment{{NetworkID: in.ID, Addresses: []netip.Prefix{netip.PrefixFrom(addr, 20)}}},
		}})
	}
	stuck := fc.store.View().Service(ids["stuck"]).Clone()
	stuck.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}
	fc.change(t, stuck)
	move := func(subnet string, status int, says string) {
		t.Helper()
		code, _, text := raw(t, socketOf(c), http.MethodPost, api.RouteMoveIngress.Path+"?subnet="+subnet, "")
		if code != status || !strings.Contains(text, says) {
			t.Errorf("to %q: %d %s, want %d %s", subnet, code, text, status, says)
		}
	}
	move("fd00::/64", 400, "not an IPv4 subnet")
	move("10.0.1.0/24", 403, "of network ingress")
	move("10.232.0.0/20", 409, "a route of node node2")
	move("100.127.0.0/24", 403, "in the mesh")
	for _, subnet := range []string{"", "", "10.72.0.0/20"} { // the later ones continue
		move(subnet, 200, `{"Subnet":"10.72.0.0/20","Leaving":["10.0.0.0/20"],"Moving":["web"],"Staying":["the last `+
			`update of service stuck is paused`)
	}
	v := fc.store.View()
	if r := v.Service(ids["web"]).Rebalance; r == nil || !slices.Equal(r.Tasks, []string{"web1"}) {
		t.Errorf("web replaces %+v", r)
	}
	if v.Service(ids["stuck"]).Rebalance != nil {
		t.Error("a paused update is continued")
	}
	if got := v.Cluster().DefaultAddrPool[0].String(); got != "10.72.0.0/13" {
		t.Errorf("new networks come from %s", got)
	}
}
