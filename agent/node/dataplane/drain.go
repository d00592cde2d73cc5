package dataplane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// busyClients is how long to wait for clients that keep sending requests over old connections: after that it is
	// enough that no request is in progress. Only the server can make them leave, once it has its stop signal.
	busyClients = time.Second
	// maxWait bounds the wait for clients that never pause. A response that is still being sent then has the task's
	// grace period to finish. maxWaitAlone replaces maxWait while no other task of the service serves, because new
	// clients are refused meanwhile.
	maxWait      = 5 * time.Second
	maxWaitAlone = 2 * time.Second
	// nameTime is how long clients may keep the address of a task that they found by name (ttlTask in netstack/dns).
	nameTime = time.Second
	// maxLag bounds the wait for packets that are still in flight.
	maxLag = time.Second
	// minLook and maxLook are the shortest and the longest pause between two checks of the task's connections.
	minLook = 20 * time.Millisecond
	maxLook = 100 * time.Millisecond
)

var errSteadyClients = errors.New("the clients do not pause")

// drainer decides when a task that was ordered to stop can be stopped without a failed request.
type drainer struct {
	// awaitApplied blocks until every node that is not down has applied the store as it was at an index, or newer. It
	// also blocks while there is no leader (dispatch.Client.WaitForIndex).
	awaitApplied func(ctx context.Context, index uint64) error
	// awaitIdle blocks until nothing comes to the addresses any more (netstack.WaitIdle).
	awaitIdle func(ctx context.Context, addrs []netip.Addr, tcp, udp bool) error
	// traffic looks at a task's connections (sandbox.ReadTraffic).
	traffic func(ctx context.Context, task string) (sandbox.Traffic, error)
	// served reports whether a task of a service takes new clients.
	served func(service string) bool
}

// drain returns when no node sends the task new flows, the packets in flight have arrived, and its clients have
// received their responses, or have had a few seconds to do so. t must be the version of the task that has the order to
// stop.
func (d drainer) drain(ctx context.Context, t state.AssignedTask) error {
	begin := time.Now()
	if err := d.awaitApplied(ctx, t.Task.Modified); err != nil {
		return fmt.Errorf("wait until all nodes know that the task stops: %w", err)
	}
	// Packets that were routed by older tables are still in flight. If the update took long, so may they.
	if err := ctxtime.Sleep(ctx, min(2*time.Since(begin), maxLag)); err != nil {
		return err
	}
	if e := t.EndpointSpec; e != nil && e.Mode == swarm.ResolutionModeDNSRR {
		if err := ctxtime.Sleep(ctx, nameTime); err != nil {
			return fmt.Errorf("wait until the task's name is forgotten: %w", err)
		}
	}
	var addrs []netip.Addr
	for _, n := range t.Task.Networks {
		for _, a := range n.Addresses {
			addrs = append(addrs, a.Addr())
		}
	}
	limit := maxWaitAlone
	if d.served(t.Task.ServiceID) {
		limit = maxWait
	}
	soon, cancel := context.WithTimeoutCause(ctx, limit, errSteadyClients)
	defer cancel()
	g, soon := errgroup.WithContext(soon)
	g.Go(func() error { return d.awaitIdleUDP(soon, addrs) })
	g.Go(func() error { return d.answered(soon, t.Task.ID, addrs) })
	err := g.Wait()
	if errors.Is(context.Cause(soon), errSteadyClients) {
		err = d.delivered(ctx, t.Task)
	}
	if err != nil {
		return fmt.Errorf("wait until the task's clients have their answers: %w", err)
	}
	return nil
}

func (d drainer) awaitIdleTCP(ctx context.Context, addrs []netip.Addr) error {
	const tcp, udp = true, false
	return d.awaitIdle(ctx, addrs, tcp, udp)
}

func (d drainer) awaitIdleUDP(ctx context.Context, addrs []netip.Addr) error {
	const tcp, udp = false, true
	return d.awaitIdle(ctx, addrs, tcp, udp)
}

// delivered waits until the task has sent all its responses, but only while another task serves the new clients.
func (d drainer) delivered(ctx context.Context, task state.Task) error {
	for d.served(task.ServiceID) {
		if t, err := d.traffic(ctx, task.ID); err != nil || t.Answering+t.Unsent == 0 {
			return nil // where the kernel cannot report that, a stream cannot be told from clients that never pause
		}
		if err := ctxtime.Sleep(ctx, maxLook); err != nil {
			return err
		}
	}
	return nil
}

// answered waits until no client has a request in progress. Where the kernel cannot report that, it waits until no
// packets arrive.
func (d drainer) answered(ctx context.Context, task string, addrs []netip.Addr) error {
	begin := time.Now()
	var t sandbox.Traffic
	for wait := sandbox.Silence; ; {
		err := ctxtime.Sleep(ctx, wait)
		if err != nil {
			return fmt.Errorf("%v: %w", t, err)
		}
		t, err = d.traffic(ctx, task)
		if err != nil {
			return d.awaitIdleTCP(ctx, addrs)
		}
		silent := time.Duration(t.Silent) * time.Millisecond
		switch {
		case t.Waiting+t.Unsent+t.Answering > 0:
			wait = minLook
		case t.Connections == 0, silent >= sandbox.Silence, time.Since(begin) > busyClients:
			return nil
		default:
			wait = max(minLook, min(sandbox.Silence-silent, maxLook))
		}
	}
}

// served reports whether a task of a service takes new clients.
func (as *Assignments) served(service string) bool {
	for _, e := range as.Get().Endpoints {
		if e.ServiceID == service && e.State == state.EndpointServing {
			return true
		}
	}
	return false
}

// Drain is worker.Config.Drain: it delays a task's stop signal for its clients.
func (p *Plane) Drain(ctx context.Context, t state.AssignedTask) error {
	return drainer{
		awaitApplied: p.cfg.WaitForIndex,
		awaitIdle:    p.Stack.WaitIdle,
		served:       p.Assignments.served,
		traffic: func(ctx context.Context, task string) (sandbox.Traffic, error) {
			return sandbox.ReadTraffic(ctx, p.sandboxDir(task))
		},
	}.drain(ctx, t)
}
