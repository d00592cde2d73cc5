package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// The old agent's side of an upgrade; takeover.go has the new one's. They exchange three messages:
//
//	old → new   release, with the listeners: all but the data plane has stopped, and the data directory is free
//	new → old   an empty one, with a socket for packets: it has attached the tasks, and waits
//	old → new   netstack.Handover, with the sockets of older agents: it reads no device and no port any more

const (
	// requestsTime is how long requests of the API that are in progress have to finish. Streams end after it.
	requestsTime = time.Second
	// nextLeaderTime is how long a leader that has stepped down waits for its session with the next.
	nextLeaderTime = 3 * time.Second
	// goBackTime is added to the upgrade's timeout for an agent of the old program to come back.
	goBackTime = 30 * time.Second
)

// release is the old agent's first message. It holds what the new agent needs before it starts.
type release struct {
	// Sockets are the names of the listeners that come with the message.
	Sockets []string `json:"Sockets,omitempty"`
	// Unlock is the swarm's unlock key, for a manager that would be locked without it.
	Unlock []byte `json:"Unlock,omitempty"`
	// Tasks are the IDs of the tasks that are attached to the data plane.
	Tasks []string `json:"Tasks,omitempty"`
	// Leases are the leases of the volume sets that the node holds, by ID. Passing them on keeps their tasks from being
	// fenced during the upgrade.
	Leases map[string]lease.Lease `json:"Leases,omitempty"`
	// Health is the old agent's health, which the new agent has to match. Level is the level that the old agent
	// reported to the leader.
	Health       health        `json:"Health"`
	Level        int           `json:"Level"`
	DrainTimeout time.Duration `json:"DrainTimeout"`
}

// run serves the node until it ends, or hands it over if the parent says so.
func (d *daemon) run(ctx context.Context) error {
	if d.upgrader == nil {
		return d.serve(ctx)
	}
	serving, end := context.WithCancelCause(ctx)
	var (
		beside sync.WaitGroup
		next   *handover.Conn
		r      release
	)
	if d.takeover != nil {
		beside.Go(func() { d.standTrial(serving) })
	}
	beside.Go(func() {
		next = d.upgrader.run(serving)
		if next != nil {
			r = d.prepareHandover(serving, d.membership())
			end(dataplane.ErrHandover)
		}
	})
	err := d.serve(serving)
	end(nil)
	beside.Wait()
	if !errors.Is(context.Cause(serving), dataplane.ErrHandover) || d.wentDown {
		return err
	}
	if err != nil {
		d.upgrader.log.Warn("stop for the handover", "err", err)
	}
	d.handOver(ctx, d.released, r, next)
	return nil
}

// prepareHandover keeps the listeners open, tells the leader to expect an absence, gives up the leadership, and lets
// API requests finish. It returns the beginning of the release message. It runs before the node's parts are stopped
// with ErrHandover. m is nil without a membership.
func (d *daemon) prepareHandover(ctx context.Context, m *membership) release {
	u := d.upgrader
	u.mu.Lock()
	request := u.request
	u.mu.Unlock()
	r := release{Health: d.health(), Level: d.takeover.level(), DrainTimeout: request.DrainTimeout}
	if err := d.sockets.Keep(); err != nil {
		u.log.Warn("some ports close for a moment", "err", err)
	}
	if m != nil {
		m.session.SetAbsence(request.Timeout + goBackTime)
		m.session.stepDown(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, requestsTime)
	defer cancel()
	d.api.Drain(ctx)
	return r
}

// handOver passes the node to the next agent, and to another one if that agent fails. It returns when the connections
// that stay in this process have ended. Of the node's parts, only the data plane of m still runs; m may be nil.
func (d *daemon) handOver(ctx context.Context, m *membership, r release, next *handover.Conn) {
	log := d.upgrader.log
	if m != nil {
		defer m.close()
		if err := m.assignments.SaveNow(); err != nil {
			log.Warn("keep the assignments on disk", "err", err)
		}
		r.Unlock = m.identity.unlockKey()
		r.Tasks = m.plane.Tasks.Attached()
	}
	for next != nil {
		if err := d.handTo(ctx, m, r, next); err != nil && ctx.Err() == nil {
			log.Warn("the next agent has not taken over", "err", err)
		}
		next = d.awaitOutcome(ctx)
	}
	d.sockets.Release()
	if m == nil || ctx.Err() != nil {
		return
	}
	log.Info("the replaced agent ends after its connections", "version", d.cfg.Version,
		"connections", m.plane.Stack.Connections(), "dur", r.DrainTimeout)
	sandbox.TrimMemory()
	drain, cancel := context.WithTimeout(ctx, r.DrainTimeout)
	defer cancel()
	go func() { // discard the parent's events: later upgrades do not concern this agent
		for drain.Err() == nil {
			d.awaitOutcome(drain)
		}
	}()
	left := m.plane.Linger(drain)
	if left > 0 && errors.Is(drain.Err(), context.DeadlineExceeded) {
		log.Warn("the replaced agent resets connections that are still open, and ends; `meshswarm upgrade "+
			"--drain-timeout` gives them more time", "version", d.cfg.Version, "connections", left)
		return
	}
	log.Info("the replaced agent ends", "version", d.cfg.Version, "connections", left)
}

// awaitOutcome returns nil when the upgrade is over or ctx ends, or the connection to another agent that takes over.
func (d *daemon) awaitOutcome(ctx context.Context) *handover.Conn {
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-d.cfg.Parent.Events:
			if !e.Reload {
				return e.Successor
			}
		}
	}
}

// handTo passes the listeners and the data plane to one agent. It needs no timeout: the parent kills an agent that
// hangs, which closes the connection.
func (d *daemon) handTo(ctx context.Context, m *membership, r release, next *handover.Conn) error {
	defer next.Close()
	defer context.AfterFunc(ctx, func() { _ = next.Close() })()
	var fds []int
	r.Sockets, fds = d.sockets.Kept()
	if m != nil {
		r.Leases = m.volumes.Fence.Leases()
	}
	if err := next.Send(r, fds...); err != nil || m == nil {
		return err
	}
	return m.plane.HandOver(next)
}
