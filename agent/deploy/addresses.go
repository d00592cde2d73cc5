package deploy

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// checkAddresses refuses a fixed address that two services would have at the end of a deploy.
func checkAddresses(services []state.DeployedService) error {
	owners := map[netip.Addr]string{}
	for _, s := range services {
		for _, addr := range state.FixedAddresses(&s.Spec) {
			if first, isTaken := owners[addr]; isTaken {
				return fmt.Errorf("services %s and %s would both have the fixed address %s: change one, or remove a "+
					"service that is no longer in the files with --prune", first, s.Spec.Name, addr)
			}
			owners[addr] = s.Spec.Name
		}
	}
	return nil
}

func sharesAddress(a, b *swarm.ServiceSpec) bool {
	return slices.ContainsFunc(state.FixedAddresses(a), func(addr netip.Addr) bool {
		return slices.Contains(state.FixedAddresses(b), addr)
	})
}

// awaitAddress keeps a service from being ready while something else has its fixed address, and fails it after its
// update timeout.
func (r *run) awaitAddress(s *Service, since time.Time, v *verdict) {
	addr := state.MissingAddress(&s.Spec, s.Endpoint)
	if !addr.IsValid() || v.failure != nil || v.running < v.wanted {
		return
	}

	v.ready = false
	v.detail = fmt.Sprintf("waits for its address %s to become free", addr)

	if r.Moved.After(since) { // a later step may have been needed to free it
		since = r.Moved
	}
	if limit := state.UpdateTimeout(s.Spec.Labels); r.sw.Now.Sub(since) >= limit {
		v.failure = failureOf(s, nil, "service %s does not get its address %s, which is still in use after %s: "+
			"`meshswarm network inspect --verbose NETWORK` shows by what", s.Spec.Name, addr.String(), limit)
	}
}
