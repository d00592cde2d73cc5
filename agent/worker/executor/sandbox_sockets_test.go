package executor

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

func TestTaskSockets(t *testing.T) {
	const sysctl = "net.ipv4.tcp_fwmark_accept"
	for name, tc := range map[string]struct {
		spec       swarm.ContainerSpec
		attachment bool
		want       tasksocket.Support
		value      string
	}{
		"a service":          {want: tasksocket.Available, value: "1"},
		"another capability": {swarm.ContainerSpec{CapabilityAdd: []string{"CAP_NET_RAW"}}, false, "available", "1"},
		"NET_ADMIN":          {swarm.ContainerSpec{CapabilityAdd: []string{"cap_net_admin"}}, false, "net_admin", ""},
		"all capabilities":   {swarm.ContainerSpec{CapabilityAdd: []string{"ALL"}}, false, "net_admin", ""},
		"its own sysctl":     {swarm.ContainerSpec{Sysctls: map[string]string{sysctl: "0"}}, false, "available", "0"},
		"a container":        {attachment: true, want: tasksocket.Standalone},
	} {
		got := (&taskSandbox{isAttachment: tc.attachment}).taskSockets(&tc.spec)
		value := netSysctls(tc.spec.Sysctls, sandbox.Spec{TaskSockets: got})[sysctl]
		if got != tc.want || value != tc.value {
			t.Errorf("%s: %s with the sysctl %q, want %s with %q", name, got, value, tc.want, tc.value)
		}
	}
}
