package dispatch

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxSendingAll limits the nodes that are sent all assignments at the same time. A slow node counts for
	// sendingAllTime only.
	maxSendingAll  = 32
	sendingAllTime = 2 * time.Second
)

// runSender sends acknowledgements, requests and assignments.
func (s *session) runSender(ctx context.Context) error {
	for {
		if err := s.sendNotes(); err != nil {
			return err
		}
		if s.hasChanged() {
			if err := s.sendUpdate(ctx); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.wake:
		}
	}
}

// send sends one message, and sendRaw encoded ones.
func (s *session) send(m downMessage) error {
	message, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	return s.sendRaw(message)
}

func (s *session) sendRaw(messages ...[]byte) error {
	s.sending <- struct{}{}
	defer func() { <-s.sending }()
	s.sentAt = time.Now()
	return s.stream.SendRaw(messages...)
}

func (s *session) hasChanged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed || s.full
}

// sendNotes sends acknowledgements, the low-water mark, and requests for reverse streams.
func (s *session) sendNotes() error {
	s.mu.Lock()
	ack, known, toOpen := s.ack, s.lowWaterMark, s.toOpen
	s.ack, s.lowWaterMark, s.toOpen = 0, 0, nil
	s.mu.Unlock()
	if ack != 0 || known != 0 {
		if err := s.send(downMessage{Ack: ack, Known: known}); err != nil {
			return err
		}
	}
	for _, o := range toOpen {
		if err := s.send(downMessage{Open: &o}); err != nil {
			return err
		}
	}
	return nil
}

// sendUpdate brings the node up to date with the store.
func (s *session) sendUpdate(ctx context.Context) error {
	s.mu.Lock()
	full := s.full
	s.changed, s.full = false, false
	s.mu.Unlock()
	if err := s.register(ctx); err != nil {
		return err
	}
	if err := s.sendIdentity(s.term.cfg.Store.View()); err != nil {
		return err
	}
	if err := s.sendWatched(); err != nil {
		return err
	}
	if full || s.seq == 0 { // even a resumed session may need nearly everything
		release, err := s.term.acquireFull(ctx)
		if err != nil {
			return err
		}
		defer release()
	}
	update, err := s.nextUpdate(ctx, full)
	if err != nil || update.Empty() {
		return err
	}
	p := updateEncoder{send: s.sendRaw, seq: s.seq}
	if err := p.encode(&update); err != nil {
		return err
	}
	s.seq = p.seq
	s.term.metrics.deltas.Inc()
	return nil
}

// nextUpdate computes the node's update. Only as many sessions do so at once as there are processors, so that the rest
// of the leader does not wait for all of them.
func (s *session) nextUpdate(ctx context.Context, full bool) (assign.Update, error) {
	select {
	case s.term.computing <- struct{}{}:
	case <-ctx.Done():
		return assign.Update{}, context.Cause(ctx)
	}
	defer func() { <-s.term.computing }()
	update, ok := s.assignments.Next(full)
	s.term.round.done(s.node)
	if ok {
		s.term.lowWater.computed(s, update.Index, !update.Empty())
	}
	return update, nil
}

// acquireFull waits until one more node may be sent all assignments. release may be called more than once.
func (t *term) acquireFull(ctx context.Context) (release func(), err error) {
	select {
	case t.sendingAll <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	var once sync.Once
	free := func() { once.Do(func() { <-t.sendingAll }) }
	timer := time.AfterFunc(sendingAllTime, free)
	return func() { timer.Stop(); free() }, nil
}

// sendIdentity sends the swarm's level, the CAs to trust, and whether the node needs another certificate: for its role,
// or during a CA rotation (ca_rotation.go).
func (s *session) sendIdentity(view state.View) error {
	n, c := view.Node(s.node), view.Cluster()
	if n == nil {
		return errGone
	}
	trustsOutdated := c != nil && len(n.Trusts) > 0 && !slices.Equal(n.Trusts, c.Trusted())
	if trustsOutdated && !slices.Equal(s.sentTrusts, c.Trusted()) {
		s.sentTrusts = c.Trusted()
		if err := s.send(downMessage{Roots: rootsOf(c)}); err != nil {
			return err
		}
	}
	if level := view.Level(); level > s.sentLevel {
		s.sentLevel = level
		if err := s.send(downMessage{Level: level}); err != nil {
			return err
		}
	}
	s.mu.Lock()
	mustRenew := s.mustRenew
	s.mu.Unlock()
	certHasRole := (s.peer.Role == secrets.RoleManager) == isManager(n.Role)
	if !mustRenew && certHasRole {
		s.toldToRenew = false
		return nil
	}
	if s.toldToRenew {
		return nil
	}
	s.toldToRenew = true
	return s.send(downMessage{Renew: true})
}

// A round begins at once if there were few lately, otherwise after roundGap. The gap grows with the duration of the
// rounds, so that the leader spends at most half of its time on updates for nodes. It also grows by roundGapPerNode
// with the nodes that a round concerns: most of the cost of their messages and answers comes after the round.
const (
	roundGapPerNode = 250 * time.Microsecond
	roundGap        = 10 * time.Millisecond
	roundBurst      = 5
	maxRoundGap     = 500 * time.Millisecond
	// roundStall ends a round in which no session has finished for this long. The remaining sessions are blocked by
	// slow nodes.
	roundStall = 50 * time.Millisecond
)

// round updates nodes to one index of the store. All sessions that it concerns compute their updates for the same
// index, so that what they share is encoded once. Commits that arrive meanwhile belong to the next round.
type round struct {
	progress chan struct{} // one more session is done

	mu   sync.Mutex
	left map[string]struct{} // nodes whose sessions have not computed their updates
}

func newRound() *round { return &round{progress: make(chan struct{}, 1)} }

// begin records which nodes the round concerns. It is called before their sessions are woken up.
func (r *round) begin(nodes []string) {
	left := make(map[string]struct{}, len(nodes))
	for _, id := range nodes {
		left[id] = struct{}{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = left
}

// done records that a node's session has computed its update, or has ended.
func (r *round) done(node string) {
	r.mu.Lock()
	_, awaited := r.left[node]
	delete(r.left, node)
	r.mu.Unlock()
	if !awaited {
		return
	}
	wakeup.Send(r.progress)
}

func (r *round) over() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.left) == 0
}

// wait blocks until all sessions are done, or none was for roundStall, or ctx ends.
func (r *round) wait(ctx context.Context) {
	if r.over() {
		return
	}
	stall := time.NewTimer(roundStall)
	defer stall.Stop()
	for !r.over() {
		select {
		case <-ctx.Done():
			return
		case <-stall.C:
			return
		case <-r.progress:
			stall.Reset(roundStall)
		}
	}
}
