// Package meshport lists the TCP ports at a node's mesh address with their limits, serves HTTP on them, and has the
// client that asks other nodes. Only nodes reach these ports, and WireGuard has authenticated a caller's address. Each
// server decides which nodes it admits.
package meshport

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxhttp"
)

// The ports. Their numbers are released. Port 2378 belongs to netstack, for the streams of published ports and sites.
const (
	Images    = 2379 // agent/worker/imagecopy
	Announce  = 2380 // agent/manager/discovery: the leader announces its address
	Gossip    = 2381 // agent/manager/discovery: nodes exchange the managers' addresses
	TaskProxy = 4791 // agent: managers reach a node and its tasks
	Volumes   = 4795 // agent/volume: snapshots, moves and leases
	PassedTLS = 4796 // agent/site/cert: the clients of nodes without keys
)

// The limits that agent/manager/discovery exports.
const announceConns, gossipConns = 4, 2

// limits holds, for each port, how many connections one node may have. For HTTP ports it also holds how long a
// request's header may take, and how long an idle connection stays open.
var limits = map[uint16]struct {
	conns        int
	header, idle time.Duration
}{
	Images:    {16, 5 * time.Second, 10 * time.Second},
	Announce:  {conns: announceConns},
	Gossip:    {conns: gossipConns},
	TaskProxy: {256, 10 * time.Second, 10 * time.Second},
	Volumes:   {256, 10 * time.Second, 20 * time.Second},
	PassedTLS: {conns: 1 << 16}, // as many as it has ports: the budget limits them
}

// Stack opens ports in the mesh (netstack.Netstack).
type Stack interface {
	ListenPeers(port uint16, perNode int) (net.Listener, error)
}

// Listener returns a function that opens a port.
func Listener(s Stack, port uint16) func() (net.Listener, error) {
	return func() (net.Listener, error) { return s.ListenPeers(port, limits[port].conns) }
}

// Serve opens a listener, and serves HTTP with the limits of a port until ctx ends. errorLog may be nil.
func Serve(
	ctx context.Context, port uint16, listen func() (net.Listener, error), h http.Handler, errorLog *log.Logger,
) error {
	ln, err := listen()
	if err == nil {
		l := limits[port]
		err = ctxhttp.Serve(ctx, &http.Server{
			Handler: h, ReadHeaderTimeout: l.header, IdleTimeout: l.idle, MaxHeaderBytes: 16 << 10, ErrorLog: errorLog,
		}, ln)
	}
	if err != nil {
		return fmt.Errorf("serve port %d in the mesh: %w", port, err)
	}
	return nil
}

// Caller returns the mesh address of the node that has sent a request.
func Caller(r *http.Request) (_ netip.Addr, ok bool) {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	return from.Addr().Unmap(), err == nil
}
