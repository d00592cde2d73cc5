package apiserver

import (
	"encoding/json"
	"net/netip"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// The clients of Docker 29 parse addresses while they decode. If one is not valid, they reject the whole response.
func TestClientsParseAddresses(t *testing.T) {
	fc, c := startManager(t)
	n := &state.Network{
		ID:   "dualidaaaaaaaaaaaaaaaaaaa",
		Spec: swarm.NetworkSpec{Annotations: swarm.Annotations{Name: "dual"}, IPv6Enabled: true},
		IPAM: &swarm.IPAMOptions{
			Configs: []swarm.IPAMConfig{
				{Subnet: "10.0.1.0/24", Gateway: "10.0.1.1"},
				{Subnet: "fd00::/64", Gateway: "fd00::1"},
			},
		},
	}
	fc.apply(t, state.Op{Action: state.Create, Object: n})
	bad := spec("old", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.DNSConfig = &swarm.DNSConfig{Nameservers: []string{"dns.example", "192.0.2.53"}}
	})
	_, err := c.ServiceCreate(t.Context(), bad, swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsInvalidArgument, `name server "dns.example" is not an IP address`)
	// This spec was accepted by an older version. Its task is in a network with two address families, on a node without
	// an address.
	lost := testNodeObject("lostidaaaaaaaaaaaaaaaaaaa", "lost", swarm.NodeRoleWorker)
	lost.Status.Addr = ""
	s := &state.Service{ID: "oldidaaaaaaaaaaaaaaaaaaaa", Spec: bad, PreviousSpec: &bad, Endpoint: swarm.Endpoint{
		VirtualIPs: []swarm.EndpointVirtualIP{
			{NetworkID: n.ID, Addr: "10.0.1.2/24"},
			{NetworkID: n.ID, Addr: "fd00::2/64"},
		},
	}}
	fc.apply(t, state.Op{Action: state.Create, Object: lost}, state.Op{Action: state.Create, Object: s})
	addTask(t, fc, s.ID, "t1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning, func(t *state.Task) {
		t.NodeID = lost.ID
		t.Networks = []state.Attachment{
			{
				NetworkID: n.ID,
				Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.1.3/24"), netip.MustParsePrefix("fd00::3/64")},
			},
		}
	})
	type specs struct {
		TaskTemplate struct {
			ContainerSpec struct {
				DNSConfig struct{ Nameservers []netip.Addr }
			}
		}
	}
	type networks struct {
		Peers      []struct{ IP netip.Addr }
		Containers map[string]struct{ IPv4Address, IPv6Address netip.Prefix }
		Services   map[string]struct {
			VIP   netip.Addr
			Tasks []struct{ EndpointIP netip.Addr }
		}
	}
	for path, into := range map[string]any{
		"/services": &[]struct {
			Spec, PreviousSpec specs
			Endpoint           struct{ VirtualIPs []struct{ Addr netip.Prefix } }
		}{},
		"/tasks": &[]struct {
			Spec                specs
			NetworksAttachments []struct{ Addresses []netip.Prefix }
		}{},
		"/networks/dual":              &networks{},
		"/networks/dual?verbose=true": &networks{},
	} {
		code, _, body := raw(t, socketOf(c), "GET", path, "")
		if err := json.Unmarshal([]byte(body), into); err != nil || code != 200 {
			t.Errorf("%s: %v in %s", path, err, body)
		}
	}
}
