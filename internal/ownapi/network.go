package ownapi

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

// Network has the routes into one network, by its name or ID.
type Network struct {
	Client Client
	Name   string
}

// Resolve returns the tasks behind a name or an address; none if it has no running task. The status is 404
// for an unknown network or name. Without a name, it only checks the network.
func (n Network) Resolve(ctx context.Context, name string) ([]Target, error) {
	return Get[[]Target](ctx, n.Client, Path(PathResolve, n.Name, "name", name))
}

// Dial is Client.DialTask for a port at the task's address in a network.
func (n Network) Dial(ctx context.Context, t Target, port uint16) (net.Conn, io.Reader, error) {
	return upgrade(ctx, n.Client, n.Client.taskAddr(t.Task, "address/"+netip.AddrPortFrom(t.Addr, port).String()))
}
