package executor

import (
	"os"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// taskSockets decides whether the node may reach the task through kernel sockets in the task's namespace. The sandbox
// finds out whether that works. The service's current sites and ports are ignored, because it can get a site without
// new tasks.
func (sb *taskSandbox) taskSockets(spec *swarm.ContainerSpec) tasksocket.Support {
	switch {
	case sb.isAttachment:
		return tasksocket.Standalone
	case slices.ContainsFunc(spec.CapabilityAdd, grantsNetAdmin):
		return tasksocket.NetAdmin
	}
	return tasksocket.Available
}

func grantsNetAdmin(capability string) bool {
	name := strings.TrimPrefix(strings.ToUpper(capability), "CAP_")
	return name == "NET_ADMIN" || name == "ALL"
}

// addSocketSysctls adds the sysctls that the node's sockets in the namespace need, as far as the kernel has them.
func addSocketSysctls(sysctls map[string]string, s sandbox.Spec) {
	if s.TaskSockets != tasksocket.Available {
		return
	}
	for _, name := range tasksocket.Sysctls(s.HasIPv6()) {
		if _, err := os.Stat(tasksocket.SysctlPath(name)); err == nil {
			sysctls[name] = "1"
		}
	}
}
