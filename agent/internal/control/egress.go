package control

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/control/apierr"
	"github.com/meshswarm/meshswarm/agent/internal/control/validate"
	"github.com/meshswarm/meshswarm/internal/egresslist"
	"github.com/meshswarm/meshswarm/raft/state"
)

// This file guards a service's egress list against changes. Nodes enforce the list, and egress_refusals.go asks them
// what they have refused.

// forClient returns the backend for a request that carries the specs of services.
func (b *Backend) forClient(r *http.Request) *Backend {
	own := *b
	own.ignoresEgress = !strings.Contains(r.UserAgent(), egresslist.UserAgentToken)
	return &own
}

// keepEgress gives the next spec of a stack's service its present list, if the client may have left that out only
// because it ignores x-egress. It returns a warning if it does. present may be nil.
func (b *Backend) keepEgress(next *swarm.ServiceSpec, present map[string]string) []string {
	list, had := present[egresslist.Label]
	_, has := next.Labels[egresslist.Label]
	if !b.ignoresEgress || !had || has || present[state.LabelStack] == "" {
		return nil
	}
	labels := map[string]string{egresslist.Label: list}
	maps.Copy(labels, next.Labels)
	next.Labels = labels
	return warnings(fmt.Sprintf("warning: service %s keeps its egress list, because this client ignores x-egress. To "+
		"change or remove the list, use `meshswarm deploy`", next.Name))
}

// keepStackEgress is keepEgress for a submitted deploy. A list that a queued deploy is about to set counts as present.
func (b *Backend) keepStackEgress(v state.View, d *state.Deploy) (notes []string) {
	present := map[string]map[string]string{}
	for _, s := range servicesOf(v, d.Stack) {
		present[s.Spec.Name] = s.Spec.Labels
	}
	for _, queued := range v.Deploys(d.Stack) {
		for _, s := range queued.Services {
			if queued.Unfinished() && s.Spec.Labels[egresslist.Label] != "" {
				present[s.Spec.Name] = s.Spec.Labels
			}
		}
	}
	for i := range d.Services {
		spec := &d.Services[i].Spec
		notes = append(notes, b.keepEgress(spec, present[spec.Name])...)
	}
	return notes
}

// lostEgressWarning warns if a rollback returns to a spec from before the service had a list.
func lostEgressWarning(s, old *state.Service, rollback bool) []string {
	if !rollback || old.Spec.Labels[egresslist.Label] == "" || s.Spec.Labels[egresslist.Label] != "" {
		return nil
	}
	return warnings("warning: service " + s.Spec.Name + " loses its egress list, because its previous spec had no list")
}

// checkEgress refuses a service whose tasks could get around their list, or around their stack's confinement.
func checkEgress(s *state.Service) error {
	if err := validate.Egress(&s.Spec); err != nil { // keepEgress may have added the list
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
	if own := validate.UnfilteredNetwork(spec); own != "" {
		return fmt.Sprintf("the network %q", own)
	}
	c := spec.TaskTemplate.ContainerSpec
	if c == nil || c.DNSConfig == nil {
		return ""
	}
	for _, server := range c.DNSConfig.Nameservers { // the node itself asks them
		if a, err := netip.ParseAddr(server); err == nil && !egresslist.IsPublic(a) {
			return "the DNS server " + server
		}
	}
	return ""
}

// confinedEgressWarning names the entries of a service's list that its stack's confinement overrules.
func confinedEgressWarning(s *state.Service) []string {
	list := egresslist.In(s.Spec.Labels)
	if list == nil || !s.Confinement.PublicOnly {
		return nil
	}
	var private []string
	for _, e := range list.Entries() {
		if e.Subnet.Bits() > 0 && !egresslist.IsPublic(e.Subnet.Addr()) {
			private = append(private, e.String())
		}
	}
	if len(private) == 0 {
		return nil
	}
	return warnings(fmt.Sprintf("service %s cannot reach %s: an admin has confined this stack to public addresses",
		s.Spec.Name, state.Clip(strings.Join(private, ", "), 200)))
}
