package faults

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var _ = add(fault{
	name: "ingress has the machine's own network",
	make: func(t *testing.T) string {
		s := lab.NewMachines(t, 1)
		s.Start(1, "--listen-addr", lab.MachineAddr(1), "--default-addr-pool", "10.88.0.0/24")
		return s.Nodes[0].Host
	},
	cause:  `ingress \(10.88.0.0/24\) overlaps 10.88.0.0/24, to which node node1`,
	remedy: `meshswarm network move-ingress`,
	codes:  []health.Code{health.CodeSubnetOverlap},
}, fault{
	name: "a network has the machine's own network",
	make: func(t *testing.T) string {
		s := lab.NewMachines(t, 1)
		s.Swarm(1)
		s.On(1, "network", "create", "--subnet", "10.88.0.0/16", "office")
		return s.Nodes[0].Host
	},
	cause: `office \(10.88.0.0/16\) overlaps 10.88.0.0/24`, remedy: `--network-add NEW --network-rm office`,
	codes: []health.Code{health.CodeSubnetOverlap},
}, fault{
	name: "the machine has a route into the mesh",
	make: func(t *testing.T) string {
		s := lab.NewMachines(t, 1)
		s.IP("-n", s.Tag+"-1", "route", "add", "240.127.0.0/24", "dev", "eth0", "table", "52") // as a VPN does
		s.Swarm(1)
		return s.Nodes[0].Host
	},
	cause: `the mesh .* cannot reach a machine at 240.127.0.\d+`, remedy: `addresses outside of 240.127.0.0/16`,
	codes: []health.Code{health.CodeSubnetOverlap},
})
