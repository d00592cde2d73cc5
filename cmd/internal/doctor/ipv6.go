package doctor

import (
	"context"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
)

// checkIPv6Only says what a machine without an IPv4 route can reach. It has no finding for other machines.
func checkIPv6Only(ctx context.Context) []finding {
	const check = "internet"
	if !ipaddr.IsIPv6Only() {
		return nil
	}
	nat64, err := ipaddr.FindNAT64(ctx)
	switch {
	case err != nil:
		return oneFinding(check, stateLimited, "check the name servers in /etc/resolv.conf", "IPv6 only; %v", err)
	case len(nat64) == 0:
		return oneFinding(check, stateLimited, "if you need such hosts, use name servers with DNS64, or add IPv4",
			"IPv6 only, without NAT64: pulls, builds and tasks cannot reach hosts that have only IPv4")
	}
	return oneFinding(check, stateOK, "", "IPv6 only, and IPv4 through NAT64 at %s", nat64[0])
}
