package dispatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A clone runs with another node's data directory, and so with its identity. It differs from a node that has moved or
// restarted in one thing: the session from the old address continues.
//
// A new session replaces the node's old one. If it comes from another address or host name, the leader first waits
// until the old session has ended or has been silent for three periods. If the old session continues instead, the new
// one belongs to a clone. It is refused (ErrClone), and the node's status names both addresses for ten minutes.

// ErrClone ends a Client whose identity is in use on another machine.
var ErrClone = errors.New("another machine runs with this node's identity")

const (
	// cloneNoted is how long a node's status names a clone that was refused. The clone does not try again.
	cloneNoted = 10 * time.Minute
	// aliveLook is how often alive polls a session.
	aliveLook = 20 * time.Millisecond
	// deadPeriods is the number of silent heartbeat periods after which a session may be replaced. A node gives up its
	// own session after the same time, so a node that has moved is not kept waiting.
	deadPeriods = 3
)

// alive reports whether the node goes on sending in this session. It waits for two messages with a pause between them,
// because the last ones of a dead session may be late.
func (s *session) alive(ctx context.Context) bool {
	period := s.term.period()
	asked := time.Now()
	for first := (time.Time{}); ; {
		s.mu.Lock()
		heard := s.heard
		s.mu.Unlock()
		switch {
		case s.ctx.Err() != nil || s.term.session(s.node) != s || time.Since(heard) >= deadPeriods*period:
			return false
		case first.IsZero() && heard.After(asked):
			first = heard
		case !first.IsZero() && heard.Sub(first) > period/2:
			return true
		}
		if ctxtime.Sleep(ctx, aliveLook) != nil {
			return false
		}
	}
}

// machine returns what tells the machines of two sessions apart, and the address that users know.
func (s *session) machine() (key [3]string, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	addr = s.facts.Addr
	if addr == "" {
		addr = s.addr
	}
	return [3]string{s.addr, s.facts.Addr, s.facts.Description.Hostname}, addr
}

// refuseClone returns an error if the node already has a live session from another machine. It then tells the clone why
// it is refused, and notes the clone in the node's status.
func (s *session) refuseClone(ctx context.Context) error {
	old := s.term.session(s.node)
	if old == nil {
		return nil
	}
	mine, here := s.machine()
	theirs, there := old.machine()
	if mine == theirs || !old.alive(ctx) {
		return context.Cause(ctx)
	}
	s.term.refuse(s.node, "session", "session refused: a copy of the node's data runs on another machine",
		"addr", here, "peer", there)
	old.noteClone(reason.Public(state.CloneRefused(there, here)).As(reason.Cloned))
	if err := s.send(downMessage{CloneOf: there}); err != nil {
		return err
	}
	_ = ctxtime.Sleep(ctx, s.term.cfg.Period) // closing the stream would discard the message
	return ErrClone
}

// noteClone shows note as the node's status message for the duration cloneNoted. An empty note clears it.
func (s *session) noteClone(note reason.Message) {
	s.schedule(func() {
		s.cloneNote, s.changed = note, true
		s.factsVersion++
		if s.cloneTimer != nil {
			s.cloneTimer.Stop()
		}
		if !note.Empty() {
			s.cloneTimer = time.AfterFunc(cloneNoted, func() { s.noteClone(reason.Message{}) })
		}
	})
}

// cloneError is the error that a clone reports when it is refused. addr is the address of the original node.
func cloneError(addr string) error {
	return fmt.Errorf("%w, at %s: was this one cloned from it? To make this machine a new node, run `meshswarm leave "+
		"--force` here, then join again", ErrClone, reason.Clip(addr, maxText))
}

// CheckControlAddr returns an error if the manager nodeID has a live session in which it reports a control address
// other than addr. The request with addr then comes from a clone.
func (d *Dispatcher) CheckControlAddr(ctx context.Context, nodeID, addr string) error {
	t, err := d.current()
	if err != nil {
		return nil // only the leader has sessions
	}
	s := t.session(nodeID)
	differs := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.facts.ControlAddr != "" && fillHost(s.facts.ControlAddr, s.addr) != addr
	}
	if s == nil || !differs() {
		return context.Cause(ctx)
	}
	if s.alive(ctx) && differs() { // the node may have reported addr while alive waited
		_, there := s.machine()
		return cloneError(there)
	}
	return context.Cause(ctx)
}
