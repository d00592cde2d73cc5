package raft

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/state"
)

// ErrLastManager refuses the removal of the only manager.
var ErrLastManager = errors.New("the last manager cannot be removed: the swarm would be lost with it")

// ErrMajority refuses the removal of a manager when those that answer would be no majority without it.
var ErrMajority = errors.New("too few of the other managers answer: without this one there would be no majority")

const (
	// answerTimeout is how long a new manager may take for its first answer.
	answerTimeout = 10 * time.Second
	// signTimeout is how long the others may take for a sign of life, in heartbeat timeouts. A leader sends ten
	// heartbeats in each.
	signTimeout = 2
	// silentTimeout is after how many heartbeat timeouts without an answer a manager counts as silent.
	silentTimeout = 3
)

// Members lists the managers in the newest configuration in this one's log; nil before Ready, and on a manager that
// waits to be added.
func (r *Raft) Members() []state.Member {
	if !r.isReady() {
		return nil
	}
	var out []state.Member
	lead := r.leadership()
	for _, s := range r.node.GetConfiguration().Configuration().Servers {
		addr := string(s.Address)
		if strings.HasSuffix(addr, nowhere) {
			addr = ""
		}
		m := state.Member{ID: string(s.ID), Addr: addr, Voter: s.Suffrage == hraft.Voter}
		if lead.leader && m.ID != r.cfg.NodeID {
			m.Silent = time.Since(later(lead.since, r.stream.lastAnswer(m.ID))) > silentTimeout*r.followerTimeout()
		}
		out = append(out, m)
	}
	return out
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (r *Raft) member(id string) (state.Member, bool) {
	for _, m := range r.Members() {
		if m.ID == id {
			return m, true
		}
	}
	return state.Member{}, false
}

func (r *Raft) voters() int {
	n := 0
	for _, m := range r.Members() {
		if m.Voter {
			n++
		}
	}
	return n
}

// AddManager adds a manager, or changes the address of a member. Only the leader can. A new manager gets its vote only
// after it has answered, because a voter that cannot be reached could cost the cluster its majority. If it does not
// answer in time, it is removed again.
func (r *Raft) AddManager(ctx context.Context, id, addr string) error {
	if id == "" {
		return errors.New("add manager: no node ID")
	}
	if err := checkAddr(addr); err != nil {
		return fmt.Errorf("add manager %s: %w", id, err)
	}
	if err := r.mustLead(); err != nil {
		return fmt.Errorf("add manager %s: %w", id, err)
	}
	m, known := r.member(id)
	if known && m.Voter && m.Addr == addr {
		return nil
	}
	if !known || !m.Voter {
		if err := r.addNonvoter(ctx, id, addr); err != nil {
			return fmt.Errorf("add manager %s: %w", id, err)
		}
	}
	if err := r.place(ctx, id, addr, r.node.AddVoter); err != nil {
		return fmt.Errorf("add manager %s: %w", id, err)
	}
	r.log.Info("manager added", "peer", id, "addr", addr)
	return nil
}

// adder is hashicorp/raft's AddVoter or AddNonvoter.
type adder func(hraft.ServerID, hraft.ServerAddress, uint64, time.Duration) hraft.IndexFuture

// place sets a manager's address in the configuration. One call at a time: the addresses of the others, which it checks
// first, must not change before it is done.
func (r *Raft) place(ctx context.Context, id, addr string, add adder) error {
	select {
	case r.placing <- struct{}{}:
		defer func() { <-r.placing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	_, known := r.member(id)
	for _, other := range r.Members() {
		if other.Addr != addr || other.ID == id {
			continue
		}
		if err := r.clearAddr(ctx, other, id, known); err != nil {
			return fmt.Errorf("address %s belongs to manager %s: remove that one first: %w", addr, other.ID, err)
		}
	}
	return r.change(ctx, func() hraft.IndexFuture {
		return add(hraft.ServerID(id), hraft.ServerAddress(addr), 0, enqueueTimeout)
	})
}

// nowhere is the suffix of a placeholder address, for a manager whose address another manager has taken over.
// hashicorp/raft requires a unique address for each member.
const nowhere = ".moved:0"

// clearAddr replaces the address of m with a placeholder, after checking that the manager by now answers there. known
// says whether by is a member, which it must be. m is then dialled at its latest known address (Config.Locate), and its
// new address is stored when it asks to be added.
func (r *Raft) clearAddr(ctx context.Context, m state.Member, by string, known bool) error {
	if !known {
		return errors.New("two managers cannot share an address")
	}
	if by != r.cfg.NodeID {
		c, err := r.stream.Dial(peerAddress(hraft.ServerID(by), hraft.ServerAddress(m.Addr)), dialTimeout)
		if err != nil {
			return err
		}
		_ = c.Close()
	}
	r.log.Info("another manager has taken over an address", "peer", m.ID, "addr", m.Addr)
	return r.change(ctx, func() hraft.IndexFuture {
		// The manager keeps its vote, or its lack of one.
		return r.node.AddNonvoter(hraft.ServerID(m.ID), hraft.ServerAddress(m.ID+nowhere), 0, enqueueTimeout)
	})
}

// addNonvoter adds a manager without a vote and waits until it answers.
func (r *Raft) addNonvoter(ctx context.Context, id, addr string) error {
	limit := r.extend(answerTimeout)
	wait, cancel := context.WithTimeoutCause(ctx, limit,
		fmt.Errorf("no answer from %s within %s: its control port must be reachable from this manager",
			addr, limit.Round(time.Second)))
	defer cancel()
	err := r.place(wait, id, addr, r.node.AddNonvoter)
	if err == nil {
		err = r.stream.awaitAnswer(wait, id)
	}
	if err == nil {
		return nil
	}
	undo, stop := context.WithTimeout(context.WithoutCancel(ctx), r.extend(enqueueTimeout))
	defer stop()
	if undoErr := r.RemoveManager(undo, id); undoErr != nil {
		return errors.Join(err, undoErr)
	}
	return err
}

// RemoveManager removes a manager; without such a member it does nothing. Only the leader can. If it removes itself, it
// steps down at once.
func (r *Raft) RemoveManager(ctx context.Context, id string) error {
	if err := r.mustLead(); err != nil {
		return fmt.Errorf("remove manager %s: %w", id, err)
	}
	m, ok := r.member(id)
	if !ok {
		return nil
	}
	if m.Voter && r.voters() == 1 {
		return fmt.Errorf("remove manager %s: %w", id, ErrLastManager)
	}
	if m.Voter {
		if err := r.majorityWithout(ctx, id); err != nil {
			return fmt.Errorf("remove manager %s: %w", id, err)
		}
	}
	err := r.change(ctx, func() hraft.IndexFuture {
		return r.node.RemoveServer(hraft.ServerID(id), 0, enqueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("remove manager %s: %w", id, err)
	}
	r.log.Info("manager removed", "peer", id)
	return nil
}

// majorityWithout waits for signs of life from a majority of the other managers: they alone have to confirm the change,
// and without a majority it would stop the cluster.
func (r *Raft) majorityWithout(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, signTimeout*r.followerTimeout())
	defer cancel()
	signs, voters, alive := make(chan error), 0, 0
	for _, m := range r.Members() {
		if !m.Voter || m.ID == id {
			continue
		}
		voters++
		if m.ID == r.cfg.NodeID {
			alive++
			continue
		}
		go func() {
			err := r.stream.awaitAnswer(ctx, m.ID)
			select {
			case signs <- err:
			case <-ctx.Done():
			}
		}()
	}
	for alive <= voters/2 {
		select {
		case err := <-signs:
			if err == nil {
				alive++
			}
		case <-ctx.Done():
			return ErrMajority
		}
	}
	return nil
}

func (r *Raft) change(ctx context.Context, op func() hraft.IndexFuture) error {
	return r.await(ctx, func() error { return op().Error() })
}

// correctAddr updates the configuration when this manager came back with another address. A new leader calls it; a
// follower's address is updated by the leader's AddManager.
func (r *Raft) correctAddr() {
	m, ok := r.member(r.cfg.NodeID)
	if !ok || m.Addr == r.cfg.Addr || !r.calls.start() {
		return
	}
	r.log.Info("own address changed", "addr", r.cfg.Addr)
	go func() {
		defer r.calls.done()
		ctx, cancel := context.WithTimeout(context.Background(), r.extend(enqueueTimeout))
		defer cancel()
		if err := r.AddManager(ctx, r.cfg.NodeID, r.cfg.Addr); err != nil && !errors.Is(err, ErrLeadershipLost) &&
			!errors.Is(err, ErrStopped) {
			r.log.Warn("own address not changed in the configuration", "addr", r.cfg.Addr, "err", err)
		}
	}()
}
