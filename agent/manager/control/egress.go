package control

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/reason"
)

// This file checks a service's egress list. Nodes enforce the list, and egress_refusals.go asks them what they have
// refused.

// checkEgress refuses a service whose tasks could get around their list, or around their stack's confinement.
func checkEgress(s *state.Service) error {
	if err := validate.Egress(&s.Spec); err != nil { // keepProtection may have added the list
		return err
	}
	if why := whyNotConfinable(&s.Spec); why != "" && s.Confinement.PublicOnly {
		return apierr.Invalid("service %s cannot have %s: an admin has confined its stack to public addresses",
			s.Spec.Name, why)
	}
	return nil
}

// whyNotConfinable names what would let a service reach private addresses despite any list, or returns "".
func whyNotConfinable(spec *swarm.ServiceSpec) string {
	if own := state.UnfilteredNetwork(&spec.TaskTemplate); own != "" {
		return fmt.Sprintf("the network %q", own)
	}
	c := spec.TaskTemplate.ContainerSpec
	if c == nil || c.DNSConfig == nil {
		return ""
	}
	for _, server := range c.DNSConfig.Nameservers { // the node itself asks them
		if a, err := netip.ParseAddr(server); err == nil && !egress.IsPublic(a) {
			return "the DNS server " + server
		}
	}
	return ""
}

// confinedEgressWarning names the entries of a service's list that its stack's confinement overrules.
func confinedEgressWarning(s *state.Service) []string {
	list := egress.In(s.Spec.Labels)
	if list == nil || !s.Confinement.PublicOnly {
		return nil
	}
	var private []string
	for _, e := range list.Entries() {
		if e.Subnet.Bits() > 0 && !egress.IsPublic(e.Subnet.Addr()) {
			private = append(private, e.String())
		}
	}
	if len(private) == 0 {
		return nil
	}
	return warnings(fmt.Sprintf("service %s cannot reach %s: an admin has confined this stack to public addresses",
		s.Spec.Name, reason.Clip(strings.Join(private, ", "), 200)))
}
