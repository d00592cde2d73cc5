package apiserver

import (
	"strings"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func fixedAt(network, addrs string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.Labels = map[string]string{state.LabelFixedAddresses: addrs}
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network}}
	}
}

func TestFixedAddressesAreChecked(t *testing.T) {
	fc, c := startManager(t)
	setLevel := func(level int) {
		cluster := fc.store.View().Cluster().Clone()
		cluster.Level = level
		fc.change(t, cluster)
	}
	for name, ipam := range map[string]*network.IPAM{
		"plain": nil,
		"lan": {Config: []network.IPAMConfig{
			{Subnet: "10.9.0.0/24", AuxAddress: map[string]string{"nas": "10.9.0.7"}},
		}},
	} {
		_, err := c.NetworkCreate(t.Context(), name, network.CreateOptions{Driver: "overlay", IPAM: ipam})
		if err != nil {
			t.Fatal(err)
		}
	}

	first := spec("first", fixedAt("lan", "10.9.0.53"))
	setLevel(state.Oldest)
	_, err := c.ServiceCreate(t.Context(), first, swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsInvalidArgument, "needs meshswarm 0.8 on all nodes")
	setLevel(state.Level)
	create(t, c, first)

	dnsrr := func(s *swarm.ServiceSpec) { s.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR} }
	onContainer := func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Labels, s.Labels = s.Labels, nil }
	for want, s := range map[string]swarm.ServiceSpec{
		"belongs to service first":           spec("a", fixedAt("lan", "10.9.0.53")),
		"[10.9.0.0/24]; a network keeps its": spec("a", fixedAt("lan", "10.9.1.53")),
		"is the gateway of network lan":      spec("a", fixedAt("lan", "10.9.0.1")),
		"is an auxiliary address":            spec("a", fixedAt("lan", "10.9.0.7")),
		"is the broadcast address":           spec("a", fixedAt("lan", "10.9.0.255"), onContainer),
		"are both in network lan":            spec("a", fixedAt("lan", "10.9.0.54,10.9.0.55")),
		"is not an IP address":               spec("a", fixedAt("lan", "dns")),
		"10.9.0.54 needs a network that was": spec("a", fixedAt("plain", "10.9.0.54")),
		"10.9.0.55 needs a network that was": spec("a", fixedAt("host", "10.9.0.55")),
		"endpoint mode dnsrr gives it none":  spec("a", fixedAt("lan", "10.9.0.54"), dnsrr),
	} {
		_, err := c.ServiceCreate(t.Context(), s, swarm.ServiceCreateOptions{})
		if !cerrdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}

// In a shared network, a fixed address could take the place of another stack's service.
func TestDeployerFixesAddressesOnlyInItsStack(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	cluster := sw.leader.store.View().Cluster().Clone()
	cluster.Level = state.Level
	sw.leader.change(t, cluster)

	for name, n := range map[string]struct{ stack, subnet string }{
		"shop_lan": {"shop", "10.9.0.0/24"},
		"proxy":    {"", "10.9.1.0/24"},
	} {
		options := network.CreateOptions{
			Driver: "overlay", IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: n.subnet}}},
		}
		if n.stack != "" {
			options.Labels = map[string]string{state.LabelStack: n.stack}
		}
		if _, err := sw.admin.NetworkCreate(t.Context(), name, options); err != nil {
			t.Fatal(err)
		}
	}
	code, _, text := raw(t, socketOf(sw.admin), "POST", "/meshswarm/networks/proxy/share", `{"Stacks":["shop"]}`)
	wantAnswer(t, "sharing", 204, "")(code, text)

	create := func(network, addr string) (int, string) {
		s := stackSpec("shop", "dns")
		s.Labels[state.LabelFixedAddresses] = addr
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network}}
		return sw.send(t, "POST /services/create", s)
	}
	wantAnswer(t, "a shared network", 403, "10.9.1.53 needs an admin")(create("proxy", "10.9.1.53"))
	wantAnswer(t, "its own network", 201, "ID")(create("shop_lan", "10.9.0.53"))
}
