package dataplane

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

const (
	// attachTime is how long a task's sandbox may take for both of its answers, each of which has five seconds. On a
	// busy machine, listing many connections takes seconds. The old agent carries the task's packets meanwhile, whereas
	// a task that is given up is cut off until the worker attaches it.
	attachTime    = 10 * time.Second
	attachWorkers = 16
)

// ErrHandover is why the parts of a node end when another agent takes over.
var ErrHandover = errors.New("another agent takes over")

// HandOver passes the data plane to the next agent in an upgrade, once that agent has attached the tasks. From then on
// this agent reads no device and no port, and only serves the connections that it already has.
func (p *Plane) HandOver(next *handover.Conn) error {
	fds, err := next.Receive(&struct{}{})
	if err != nil {
		return err
	}
	if len(fds) != 1 {
		handover.Close(fds...)
		return fmt.Errorf("it has sent %d sockets for packets", len(fds))
	}
	packets, err := handover.Socket(fds[0])
	if err != nil {
		return err
	}
	h, earlier := p.Stack.HandOver(packets)
	p.Web.Retire()
	p.gates.Retire()
	p.stopMesh()
	<-p.meshEnded
	fds = nil
	defer func() { handover.Close(fds...) }()
	for _, c := range earlier {
		fd, err := handover.Dup(c)
		if err != nil {
			return err
		}
		fds = append(fds, fd)
	}
	return next.Send(h, fds...)
}

// Linger waits, after HandOver, until the connections that remain in this agent have ended, or until ctx ends. It
// returns how many are left.
func (p *Plane) Linger(ctx context.Context) (left int) {
	for {
		// A client of a site has a connection in the stack only during a request.
		left = p.Stack.Drain(ctx)
		if left > 0 || p.Web.Connections() == 0 {
			return left
		}
		if ctxtime.Sleep(ctx, maxLook) != nil {
			return p.Web.Connections()
		}
	}
}

// TakeOver is the new agent's side of HandOver: it attaches the running tasks, and then receives the old agent's data
// plane. The caller must call Start at once. TakeOver reports whether there was a data plane to take over, and closes
// old.
func (p *Plane) TakeOver(ctx context.Context, old *handover.Conn, tasks []string) (bool, error) {
	defer old.Close()
	defer context.AfterFunc(ctx, func() { _ = old.Close() })()
	p.attachAll(ctx, tasks)
	own, theirs, err := handover.Pair()
	if err != nil {
		return false, err
	}
	err = old.Send(struct{}{}, theirs)
	handover.Close(theirs)
	var h netstack.Handover
	var earlier []int
	if err == nil {
		earlier, err = old.Receive(&h)
	}
	if err != nil { // it has ended, or has had no data plane
		handover.Close(own)
		p.cfg.Settings.Logger.Warn("no data plane to take over: starting without", "err", err)
		return false, nil
	}
	var conns []*net.UnixConn
	for _, fd := range append([]int{own}, earlier...) {
		c, err := handover.Socket(fd)
		if err != nil {
			return false, err // this process ends
		}
		conns = append(conns, c)
	}
	p.Stack.TakeOver(h, conns)
	return true, nil
}

// attachAll attaches running tasks without the engine, so that none is cut off while the worker adopts them.
func (p *Plane) attachAll(ctx context.Context, tasks []string) {
	var g errgroup.Group
	g.SetLimit(attachWorkers)
	for id, t := range p.Assignments.Get().Tasks {
		if !slices.Contains(tasks, id) {
			continue
		}
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, attachTime)
			defer cancel()
			h, err := sandbox.RequestHandover(ctx, p.sandboxDir(id))
			if err == nil {
				err = p.Tasks.Attach(ctx, t, h)
			}
			if err != nil {
				p.cfg.Settings.Logger.Warn("take over a task's network", "task", id, "err", err)
			}
			return nil
		})
	}
	_ = g.Wait()
}

// portSockets are the sockets of published ports. An upgrade passes them on as far as descriptors allow, because a
// range of ports may take most of those.
type portSockets struct{ all *handover.Sockets }

// Listen implements netstack.Sockets.
func (s portSockets) Listen(network, addr string, open func() (net.Listener, error)) (net.Listener, error) {
	s.all.MarkOptional(network, addr)
	return s.all.Listen(network, addr, open)
}

// ListenPacket implements netstack.Sockets.
func (s portSockets) ListenPacket(network, addr string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	s.all.MarkOptional(network, addr)
	return s.all.ListenPacket(network, addr, open)
}
