package laptop

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestClosedPorts adds a machine whose firewall rejects two ports, as Oracle's images do, and drops the packets to a
// third, as a security group does.
func TestClosedPorts(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	skiptest.Program(t, "nft", "nftables")
	s := newHosts(t, 1)
	laptop, server := s.Laptop, s.Servers[0]
	// With the kernel's limit on ICMP errors, some rejections would look like drops.
	server.Root(t, `echo 0 >/proc/sys/net/ipv4/icmp_ratemask
		nft 'table ip firewall { chain input { type filter hook input priority 0; iif lo accept
			tcp dport { 2377, 80, 8080 } reject with icmp type host-prohibited
			tcp dport 443 drop
		}; }'`)

	const closed = "this computer cannot reach 192.0.2.1 on TCP "
	wantText(t, laptop.Must(t, "meshswarm node add --release dist "+server.URL()), "node1 is Ready",
		"WARNING: node1: "+closed+"2377 (for other nodes), 80 (for sites): connections are rejected, probably by",
		"WARNING: node1: "+closed+"443 (for sites): nothing answers, so probably a cloud's security group", "UDP 4789")

	laptop.Must(t, "meshswarm service create --detach --no-resolve-image --name shop --replicas 0 -p 8080:80 shop:1")
	server.Root(t, "nft insert rule ip firewall input tcp dport 443 accept")
	awaitText(t, laptop, "meshswarm doctor node1 | tr -s ' '",
		"node1 limited reachable "+closed+"2377 (for other nodes), 80 (for sites), 8080 (for service shop): conn")

	// There is no site and no task yet, so the machine refuses connections to all ports but the first.
	server.Root(t, "nft delete table ip firewall")
	awaitText(t, laptop, "meshswarm doctor | tr -s ' '", "node1 ok reachable 192.0.2.1 answers this computer on TCP "+
		"2377 (for other nodes), 80, 443 (for sites), 8080 (for service shop)\n")
}
