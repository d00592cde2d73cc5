package manual

import (
	"fmt"
	"net"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// machine is a host on which the reader types commands.
type machine interface {
	Run(script string) (string, error)
}

// prepareMachines gives the hosts what the pages expect, and returns them by their names: the laptop, node1 and so on.
func prepareMachines(t *testing.T, hosts *lab.Hosts) map[string]machine {
	t.Helper()
	skiptest.Program(t, "curl", "curl")
	skiptest.Program(t, "sudo", "sudo")
	mirror := serveImages(t, hosts)
	daemon := fmt.Sprintf(`{"registry-mirrors": ["http://%s"], "insecure-registries": ["%[1]s"]}`, mirror)
	all := map[string]machine{"laptop": hosts.Laptop}
	for _, h := range hosts.Servers {
		h.Must(t, "mkdir -p .config/docker; echo '"+daemon+"' >.config/docker/daemon.json")
		h.Root(t, "echo 'ada ALL=NOPASSWD: ALL' >/etc/sudoers")
		all[h.Name] = h
	}
	return all
}

// listen opens a port at the laptop's address.
func listen(t *testing.T, hosts *lab.Hosts, port string) net.Listener {
	t.Helper()
	l, err := lab.OpenSocket(hosts.Machines, 0, func() (net.Listener, error) {
		return net.Listen("tcp", net.JoinHostPort(lab.LaptopAddr, port))
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}
