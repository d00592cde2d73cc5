package build

import (
	"net/netip"

	"github.com/meshswarm/meshswarm/engine/build/layer"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/state/egress"
)

// newFilter returns the filter for one RUN or ADD. It is nil for a builder without a firewall.
func (j *job) newFilter() *firewall.Filter {
	if j.cfg.Firewall == nil {
		return nil
	}

	step := firewall.Task{
		ID: "build", ServiceID: "build", IsBuild: true,
		Machine: firewall.MachineRule{Closed: true, Hosts: j.machineHosts},
	}
	if j.publicOnly {
		step.List = egress.In(egress.Confine(nil))
	}
	return j.cfg.Firewall().Open(step)
}

// newRoute returns how ADD may reach a server: where RUN could.
func (j *job) newRoute() layer.Route {
	route := layer.Route{Proxy: j.proxy}
	if j.publicOnly {
		route.IsPublic = j.cfg.Firewall().IsPublic
	}

	filter := j.newFilter()
	route.CheckMachine = func(to netip.AddrPort) error {
		d := firewall.Destination{To: to}
		if verdict := filter.CheckMachine("tcp", d); verdict == firewall.MachineRefused {
			filter.RecordMachine("tcp", d, verdict)
		}
		return filter.BuildRefusal()
	}
	return route
}
