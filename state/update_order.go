package state

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/devices"
)

// LabelUpdateOrder, whose only value is OrderAuto, has the leader choose the order for each task that it replaces:
// start-first if neither task can write to a mount or volume. An order in the spec overrides it.
const (
	LabelUpdateOrder = "meshswarm.update.order"
	OrderAuto        = "auto"
)

// AutoOrder reports whether the leader chooses the order of a spec's updates, or of its rollbacks.
func AutoOrder(s *swarm.ServiceSpec, rollback bool) bool {
	order := func(c *swarm.UpdateConfig) string {
		if c == nil {
			return ""
		}
		return c.Order
	}
	if rollback {
		return s.Labels[LabelUpdateOrder] == OrderAuto && order(s.RollbackConfig) == "" &&
			order(s.UpdateConfig) != swarm.UpdateOrderStopFirst
	}
	return s.Labels[LabelUpdateOrder] == OrderAuto && order(s.UpdateConfig) == ""
}

// FillUpdateConfigs replaces a spec's configs for updates and rollbacks by the results of fill. With LabelUpdateOrder,
// an order that is not set stays empty: otherwise a client that sends the spec back would choose an order by accident.
func FillUpdateConfigs(s *swarm.ServiceSpec, fill func(*swarm.UpdateConfig) *swarm.UpdateConfig) {
	for _, c := range []**swarm.UpdateConfig{&s.UpdateConfig, &s.RollbackConfig} {
		unset := *c == nil || (*c).Order == ""
		*c = fill(*c)
		if *c != nil && unset && s.Labels[LabelUpdateOrder] == OrderAuto {
			(*c).Order = ""
		}
	}
}

// WhyNotBeside returns why OrderAuto never runs a task of this spec beside the one that it replaces, or that replaces
// it. It is empty if only the image's volumes or seeded ones could prevent that, which the node finds out.
func WhyNotBeside(spec *swarm.TaskSpec, e *swarm.EndpointSpec) string {
	if writable := slices.DeleteFunc(WritableMounts(spec), IsSeeded); len(writable) > 0 {
		return "it writes to " + writable[0].Target
	}
	if slices.ContainsFunc(portsOf(e), func(p swarm.PortConfig) bool { return !Ingress(p) && p.PublishedPort != 0 }) {
		return "it has a host-mode port"
	}
	if OwnNetworkOf(spec) == "host" { // it may listen at ports that it does not publish
		return "it is in the host network"
	}
	if len(devices.Of(spec)) > 0 { // a serial port has one user, and two versions of a model may not fit into one GPU
		return "it has a device"
	}
	return ""
}
