package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Only the nodes that would open a port need the privilege, and the error names them all.
func TestPrivilegedPorts(t *testing.T) {
	store := state.New()
	var batch state.Batch
	for i, minPort := range []uint16{80, 1024, 1024} {
		batch.Ops = append(batch.Ops, state.Op{Action: state.Create, Object: &state.Node{
			ID: fmt.Sprint("n", i), MinPort: minPort,
			Status: swarm.NodeStatus{State: swarm.NodeStateReady, Addr: fmt.Sprint("192.0.2.1", i)},
		}})
	}
	if err := store.Apply(1, batch); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		host, global bool
		at, on, want string
	}{
		{want: "on nodes n1, n2: "},
		{on: "n0", want: "/etc/sysctl.d/"},
		{at: "192.0.2.10"},
		{at: "192.0.2.11", want: "on node n1: "},
		{host: true},
		{host: true, on: "n2", want: "on node n2: "},
		{host: true, global: true, on: "n0"},
		{host: true, global: true, want: "on nodes n1, n2: "},
	} {
		s, p := &state.Service{}, swarm.PortConfig{PublishedPort: 80}
		if tc.host {
			p.PublishMode = swarm.PortConfigPublishModeHost
		}
		if tc.global {
			s.Spec.Mode.Global = &swarm.GlobalService{}
		}
		if tc.at != "" {
			s.Spec.Labels = map[string]string{state.LabelPublish + "80/tcp": tc.at}
		}
		if tc.on != "" {
			s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==" + tc.on}}
		}
		err := checkPrivileged(store.View(), s, []swarm.PortConfig{p})
		if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
