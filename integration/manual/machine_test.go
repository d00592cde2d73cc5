package manual

import (
	"fmt"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/skiptest"
)

// newMachines returns running machines by their names: the laptop, node1 and so on.
func newMachines(t *testing.T, n int) map[string]*lab.Host {
	t.Helper()
	hosts := lab.NewHosts(t, n)
	skiptest.Program(t, "curl", "curl")
	mirror := serveImages(t, hosts.Machines)
	daemon := fmt.Sprintf(`{"registry-mirrors": ["http://%s"], "insecure-registries": ["%[1]s"]}`, mirror)
	all := map[string]*lab.Host{"laptop": hosts.Laptop}
	for _, h := range hosts.Servers {
		h.Must(t, "mkdir -p .config/docker; echo '"+daemon+"' >.config/docker/daemon.json")
		all[h.Name] = h
	}
	hosts.Laptop.Must(t, "tar c dist | ssh "+hosts.Servers[n-1].Name+" tar x")
	return all
}
