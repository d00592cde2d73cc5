package dataplane

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// ServeEgress gives a sandbox with one device a task's egress and the host's name servers, until ctx ends. The sandbox
// gets a stack of its own, which knows no network, node or name of the swarm. The caller closes the handover.
func ServeEgress(ctx context.Context, h *sandbox.Handover, filter *firewall.Filter, log *slog.Logger) error {
	d := &h.Devices[0]
	stack, err := netstack.New(netstack.Config{MTU: d.MTU, Logger: log})
	if err != nil {
		return err
	}
	stack.SetTables(&netstack.Tables{Networks: []netstack.Network{{
		ID: d.NetworkID, Subnets: []netip.Prefix{d.Addrs[0].Masked()}, Gateways: d.Gateways,
		Endpoints: []netstack.Endpoint{{Addr: d.Addrs[0].Addr()}},
	}}})
	udp, tcp, err := h.DNS()
	if err != nil {
		return err
	}
	dns, err := stack.ServeDNS(netstack.DNSConfig{TaskID: d.NetworkID, UDP: udp, TCP: tcp, Egress: filter})
	if err != nil {
		return err
	}
	defer dns.Close()
	link := linkConfig(d.NetworkID, *d, nil, nil)
	link.Egress = filter
	d.File = nil // the link owns the file from here on
	if _, err := stack.Attach(link); err != nil {
		return err
	}
	return stack.Run(ctx)
}
