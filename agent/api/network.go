package api

import (
	"context"
	"io"
	"net"
	"net/netip"
)

// Target is a task with its address in one network.
type Target struct {
	Task string     `json:"Task"`
	Addr netip.Addr `json:"Addr"`
}

// Resolve returns the tasks behind a name or an address in a network; none if no task runs. The status is 404
// for an unknown network or name. Without a name, it only checks the network.
func (c Client) Resolve(ctx context.Context, network, name string) ([]Target, error) {
	return Ask[[]Target](ctx, c, RouteResolve.For(network, "name", name))
}

// DialTarget is DialTask for a port at the task's address in a network.
func (c Client) DialTarget(ctx context.Context, t Target, port uint16) (net.Conn, io.Reader, error) {
	return c.hijack(ctx, c.taskAddr(t.Task, "address/"+netip.AddrPortFrom(t.Addr, port).String()))
}
