package state

import "github.com/docker/docker/api/types/swarm"

// LabelAddresses, on a network without an IPv4 subnet of its own, is the number of virtual IPs and tasks that its
// subnet should have room for.
const LabelAddresses = "meshswarm-stack.addresses"

// maxCountedTasks keeps sums of AddressesOf from overflowing. No IPv4 subnet has room for more.
const maxCountedTasks = 1 << 24

// AddressesOf returns how many addresses a service takes in each of its networks, outside of updates: for its virtual
// IP, and for its tasks. A global service counts as one task, and a job as none.
func AddressesOf(spec *swarm.ServiceSpec) (virtual, tasks int) {
	if e := spec.EndpointSpec; e == nil || e.Mode != swarm.ResolutionModeDNSRR {
		virtual = 1
	}
	if ModeOf(spec.Mode).Job() {
		return virtual, 0
	}
	if r := spec.Mode.Replicated; r != nil && r.Replicas != nil {
		return virtual, int(min(*r.Replicas, maxCountedTasks))
	}
	return virtual, 1
}
