package apiserver

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// A service may be in a network that each node has for itself. The docker command looks it up among the swarm's
// networks.
func TestOwnNetworks(t *testing.T) {
	fc, c := startManager(t)
	for _, name := range []string{"host", "bridge", "none"} {
		n, err := c.NetworkInspect(t.Context(), name, network.InspectOptions{Scope: "swarm"})
		if err != nil || n.Name != name || n.Scope != "swarm" {
			t.Fatalf("network inspect --scope swarm %s: %+v, %v", name, n, err)
		}
		id := create(t, c, spec("in"+name, func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: n.ID}}
		}))
		addTask(t, fc, id, "task"+name, 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
		task, _, err := c.TaskInspectWithRaw(t.Context(), "task"+name)
		if err != nil || len(task.NetworksAttachments) != 1 || task.NetworksAttachments[0].Network.Spec.Name != name ||
			len(task.NetworksAttachments[0].Addresses) > 0 {
			t.Errorf("%s: %+v, %v", name, task.NetworksAttachments, err)
		}
	}
	list, err := c.NetworkList(t.Context(), network.ListOptions{})
	own := func(n network.Summary) bool { return n.Scope == "swarm" && state.OwnNetwork(n.Name) }
	if err != nil || slices.ContainsFunc(list, own) {
		t.Errorf("the list of networks has nodes' own as the swarm's: %+v, %v", list, err)
	}
	// In the machine's network, a container's port is the machine's. A low port needs no privileges of this program.
	worker := fc.store.View().Node(testWorker).Clone()
	worker.MinPort = 1024
	fc.change(t, worker)
	web := inspect(t, c, create(t, c, spec("web", publish(0, "host"), func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
	})))
	if p := web.Spec.EndpointSpec.Ports[0]; p.PublishedPort != 80 {
		t.Errorf("published as %d", p.PublishedPort)
	}
}
