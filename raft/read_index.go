package raft

import (
	"context"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/state"
)

// askAgain is the pause before the next heartbeat to a manager that did not answer, while a caller waits.
const askAgain = 50 * time.Millisecond

// confirmation finds out whether a majority still follows this leader. hashicorp/raft's VerifyLeader counts any answer
// that arrives after the call began, even if it was sent long before: a leader that was stopped for a while finds such
// answers in its sockets, and would serve an old state. Here an answer counts only for calls that began before its
// request was sent. Calls that begin in the meantime share the next request.
type confirmation struct {
	term uint64

	mu sync.Mutex
	// asked numbers the calls of confirm. answered holds, by manager, the number of the latest call that it confirmed.
	asked    uint64
	answered map[string]uint64
	busy     map[string]bool
	waiting  int
	over     bool          // a manager has a newer term
	news     chan struct{} // closed and replaced with each answer
}

// confirm returns nil when, after it was called, a majority accepted this manager as the leader of term. The caller has
// passed a barrier in that term, so this manager was elected in it.
func (r *Raft) confirm(ctx context.Context, lead *leadership, term uint64) error {
	c := r.confirmationOf(term)
	voters, others := 0, []state.Member(nil)
	for _, m := range r.Members() {
		if m.Voter {
			voters++
			if m.ID != r.cfg.NodeID {
				others = append(others, m)
			}
		}
	}
	c.mu.Lock()
	c.asked++
	question := c.asked
	c.waiting++
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting--
	}()
	for _, m := range others {
		r.ask(c, m)
	}
	for {
		c.mu.Lock()
		yes, over, news := 1, c.over, c.news
		for _, m := range others {
			if c.answered[m.ID] >= question {
				yes++
			}
		}
		c.mu.Unlock()
		switch {
		case yes > voters/2:
			return nil
		case over:
			return r.notLeader()
		}
		select {
		case <-news:
		case <-lead.ended:
			return r.notLeader()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-r.stopped:
			return ErrStopped
		}
	}
}

func (r *Raft) confirmationOf(term uint64) *confirmation {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.confirmed == nil || r.confirmed.term != term {
		r.confirmed = &confirmation{
			term:     term,
			answered: map[string]uint64{},
			busy:     map[string]bool{},
			news:     make(chan struct{}),
		}
	}
	return r.confirmed
}

// ask sends a heartbeat to a manager, and further ones while there are newer calls.
func (r *Raft) ask(c *confirmation, m state.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy[m.ID] || !r.calls.start() {
		return
	}
	c.busy[m.ID] = true
	go func() {
		defer r.calls.done()
		for {
			c.mu.Lock()
			question := c.asked
			if c.waiting == 0 || c.over || c.answered[m.ID] >= question {
				c.busy[m.ID] = false
				c.mu.Unlock()
				return
			}
			c.mu.Unlock()
			if !r.heartbeat(c, m, question) {
				select {
				case <-time.After(askAgain):
				case <-r.stream.closed:
				}
			}
		}
	}()
}

// heartbeat sends one heartbeat to m, and reports whether m confirmed the term. The answer counts for all calls of
// confirm up to the number question.
func (r *Raft) heartbeat(c *confirmation, m state.Member, question uint64) (ok bool) {
	h := r.header()
	//lint:ignore SA1019 hashicorp/raft sets Leader, too
	req := hraft.AppendEntriesRequest{RPCHeader: h, Term: c.term, Leader: h.Addr}
	var resp hraft.AppendEntriesResponse
	err := r.trans.AppendEntries(hraft.ServerID(m.ID), hraft.ServerAddress(m.Addr), &req, &resp)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && resp.Success && resp.Term == c.term {
		c.answered[m.ID] = question
		ok = true
	}
	peerHasNewerTerm := err == nil && resp.Term > c.term
	stillLeads := r.node.CurrentTerm() == c.term && r.node.State() == hraft.Leader
	if peerHasNewerTerm || !stillLeads {
		c.over = true
	}
	close(c.news)
	c.news = make(chan struct{})
	return ok
}
