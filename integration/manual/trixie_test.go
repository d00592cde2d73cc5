package manual

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestTrixieQuickStart follows the README with servers that run Debian 13 under systemd, once for each of its engines.
//
//test:tags trixie
func TestTrixieQuickStart(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Program(t, "curl", "curl")
	for _, engine := range lab.TrixieEngines {
		t.Run(engine.Name, func(t *testing.T) {
			hosts := lab.NewHosts(t, 0)
			serveImages(t, hosts)
			r := reader{machines: map[string]machine{"laptop": hosts.Laptop}}
			for i := 1; i <= 3; i++ {
				server := hosts.AddTrixieHost(t, fmt.Sprint("node", i), i, engine)
				r.machines[server.Name] = server
			}
			hosts.Laptop.Must(t, "tar c dist | ssh node3 tar x")
			r.read(t, "README.md")

			// The page would also pass if the nodes had overlooked the engine, and used their own.
			hosts.Laptop.Must(t, "meshswarm service scale web=3")
			list := "docker --host " + engine.Socket + " ps --format '{{.Names}}'"
			for _, name := range []string{"node1", "node2", "node3"} {
				if out, err := r.machines[name].Run(list); err != nil || !strings.Contains(out, "web.") {
					t.Errorf("the engine of %s runs no task: %v\n%s", name, err, out)
				}
			}
		})
	}
}
