package conformance

import (
	"net/netip"
	"slices"
)

// The names of the paths, as the manual has them.
const (
	kernelInbound  = "kernel inbound"
	kernelOutbound = "kernel outbound"
	taskNear       = "task near"
	taskFar        = "task far"
	vip            = "VIP"
	meshNear       = "mesh near"
	meshFar        = "mesh far"
	meshIPv6       = "IPv6"
	hostMode       = "host mode"
	egress         = "egress"
	siteNear       = "site near"
	siteFar        = "site far"
)

// A path is a way from a client to a server.
type path struct {
	name string
	// kernel marks the references, which do not involve meshswarm.
	kernel bool
	// outbound says that the task is the client. On all other paths it is the server.
	outbound bool
	// far says that the path crosses both nodes.
	far  bool
	site bool
}

var paths = []*path{
	{name: kernelInbound, kernel: true},
	{name: kernelOutbound, kernel: true, outbound: true},
	{name: taskNear},
	{name: taskFar, far: true},
	{name: vip, far: true},
	{name: meshNear},
	{name: meshFar, far: true},
	{name: meshIPv6},
	{name: hostMode},
	{name: egress, outbound: true},
	{name: siteNear, site: true},
	{name: siteFar, site: true, far: true},
}

// pathNamed returns nil for an unknown name.
func pathNamed(name string) *path {
	if i := slices.IndexFunc(paths, func(p *path) bool { return p.name == name }); i >= 0 {
		return paths[i]
	}
	return nil
}

// firstPort returns the port of the first case. The other cases follow, and all are below the ephemeral ports.
func (p *path) firstPort() int { return 20000 + 100*slices.Index(paths, p) }

// lastPort returns the port after those of the cases, which shows that the path is ready.
func (p *path) lastPort() int { return p.firstPort() + len(cases) }

// ends says where the sockets of a path are.
type ends struct {
	client, server namespace
	// to is the address that the client connects to.
	to netip.Addr
	// masquerade is the address that stands for the client's own, if it is behind a NAT.
	masquerade netip.Addr
}
