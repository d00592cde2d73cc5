package dataplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

func TestHostPortsArePermitted(t *testing.T) {
	h := HostPorts{
		Free: func(protocol string, port uint16, at []netip.Addr) error {
			if len(at) > 0 {
				return fmt.Errorf("port %d: this host has no address %s to publish on", port, at[0])
			}
			if (protocol == "tcp" && port == 80) || port == 53 {
				return errors.New("port 80: address already in use by docker-proxy (pid 7)")
			}
			return nil
		},
		Holder: func(_ context.Context, protocol string, _ uint16) string {
			if protocol == "tcp" {
				return "old-web"
			}
			return ""
		},
	}
	one := state.AssignedTask{
		Spec: swarm.TaskSpec{NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{}, ContainerSpec: &swarm.ContainerSpec{
			Labels: map[string]string{state.LabelPublish + "5432/udp": "192.0.2.7"}}},
		EndpointSpec: &swarm.EndpointSpec{
			Ports: []swarm.PortConfig{
				{PublishedPort: 5432, Protocol: "udp", PublishMode: swarm.PortConfigPublishModeHost},
			},
		},
	}
	if err := h.Permit(t.Context(), one); err == nil || !strings.Contains(err.Error(), "no address 192.0.2.7") {
		t.Errorf("a container that is run by hand: %v", err)
	}
	for _, tc := range []struct {
		name  string
		ports []swarm.PortConfig
		want  string
	}{
		{"none", nil, ""},
		{"one of a large range", portrangetest.Ports("udp", "host", 1, 100), ""},
		{"ingress", []swarm.PortConfig{{PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeIngress}}, ""},
		{"free", []swarm.PortConfig{{PublishedPort: 81, PublishMode: swarm.PortConfigPublishModeHost}}, ""},
		{"a container's", []swarm.PortConfig{{PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeHost}},
			"host-mode port 80: address already in use by docker-proxy (pid 7) for container old-web"},
		{"a program's", []swarm.PortConfig{
			{PublishedPort: 53, Protocol: "udp", PublishMode: swarm.PortConfigPublishModeHost},
		},
			"host-mode port 80: address already in use by docker-proxy (pid 7)"},
		{"an address's", []swarm.PortConfig{
			{PublishedPort: 5432, Protocol: "udp", PublishMode: swarm.PortConfigPublishModeHost},
		},
			"host-mode port 5432: this host has no address 192.0.2.1 to publish on"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := ""
			labels := map[string]string{state.LabelPublish + "5432/udp": "192.0.2.1"}
			if err := h.Permit(t.Context(),
				state.AssignedTask{
					ServiceLabels: labels, EndpointSpec: &swarm.EndpointSpec{Ports: tc.ports},
				}); err != nil {
				got = err.Error()
			}
			if got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
