package raft

import (
	"context"
	"errors"
	"math"
	"syscall"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

// Unless Config sets them, the timeouts of followers and candidates adapt to slow machines (DESIGN.md, Slow machines).

const (
	// looks is how often in a configured timeout a manager looks at the state of hashicorp/raft while it misses a
	// leader, and calmLooks how often otherwise.
	looks, calmLooks = 20, 2
	// electionWrites is how many synced writes a candidate waits for: its own term and vote, those of a voter, and one
	// to spare.
	electionWrites = 5
	// suspectAfter is the silence after which a follower asks what has become of its leader.
	suspectAfter = defaultTimeout / 2
)

// followerTimeout returns how long another manager may be silent.
func (r *Raft) followerTimeout() time.Duration {
	if !r.adapts {
		return r.cfg.HeartbeatTimeout
	}
	return r.backoff.timeout()
}

// candidateTimeout returns how long an election, or a transfer of the leadership, may take.
func (r *Raft) candidateTimeout() time.Duration {
	if !r.adapts {
		return r.cfg.ElectionTimeout
	}
	write := max(r.writes.typical(), r.writes.latest())
	return min(max(r.backoff.timeout(), electionWrites*write), maxTimeout)
}

// extend adds to a time limit what an election and a commit take longer while the managers are slow.
func (r *Raft) extend(limit time.Duration) time.Duration {
	return limit + 2*(r.candidateTimeout()-r.cfg.ElectionTimeout)
}

// heartbeatTimeout returns the value for hashicorp/raft's setting of that name. A leader derives the pause between its
// heartbeats from it, and its lease cannot grow. So it keeps the configured value, as does a candidate, which may lead
// at any moment. A follower waits longer only for a leader that may still lead.
func (r *Raft) heartbeatTimeout() time.Duration {
	gone := r.leaderGone.Load()
	leaderIsGone := gone != nil && gone.Equal(r.node.LastContact())
	if leaderIsGone || r.node.State() != hraft.Follower {
		return r.cfg.HeartbeatTimeout
	}
	return r.followerTimeout()
}

// keepTimeouts keeps hashicorp/raft's timeouts up to date, and makes it notice a silent leader on time, until ctx ends.
// It waits for neither the disk nor the network. written signals a synced write, which may change the timeouts.
func (r *Raft) keepTimeouts(ctx context.Context, written <-chan struct{}) error {
	changed := make(chan hraft.Observation, 1)
	const blocking = false
	observer := hraft.NewObserver(changed, blocking, isRoleChange)
	r.node.RegisterObserver(observer)
	defer r.node.DeregisterObserver(observer)

	var current election
	var rechecked time.Time // the last contact with the leader that was already given up
	for {
		term := r.node.CurrentTerm()
		leader, _ := r.Leader()
		r.terms.observe(term)
		if current.observe(term, leader) {
			r.noteSetback(term-1, "an election timed out")
		}
		timeout := r.heartbeatTimeout()
		r.setTimeouts(timeout)

		last := r.node.LastContact()
		follows := r.node.State() == hraft.Follower && !last.IsZero()
		if follows && time.Since(last) >= suspectAfter {
			wakeup.Send(r.leaderSilent)
		}
		pause := r.nextLook()
		if follows && !last.Equal(rechecked) {
			// The turn must not wait for a look: all followers look at the same times, and would split the votes.
			if untilTurn := timeout + r.electionDelay() - time.Since(last); untilTurn > 0 {
				pause = min(pause, untilTurn)
			} else {
				rechecked = last
				// hashicorp/raft has no call to check the leader now, but does so whenever its timeout gets shorter.
				r.setTimeouts(time.Duration(float64(timeout) * recheckShare))
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-written:
		case <-time.After(pause):
		}
	}
}

// isRoleChange reports whether an observation is about this manager's role or its leader.
func isRoleChange(o *hraft.Observation) bool {
	switch o.Data.(type) {
	case hraft.RaftState, hraft.LeaderObservation:
		return true
	}
	return false
}

// nextLook returns how long keepTimeouts may sleep.
func (r *Raft) nextLook() time.Duration {
	leader, _ := r.Leader()
	heardRecently := leader != "" && time.Since(r.node.LastContact()) < r.cfg.HeartbeatTimeout/deadSilence
	if leader == r.cfg.NodeID || heardRecently {
		return ctxtime.UntilAligned(r.cfg.HeartbeatTimeout / calmLooks)
	}
	return r.cfg.HeartbeatTimeout / looks
}

func (r *Raft) setTimeouts(heartbeat time.Duration) {
	candidate := max(heartbeat, r.candidateTimeout())
	err := r.reload(func(c *hraft.ReloadableConfig) {
		c.HeartbeatTimeout = heartbeat
		c.ElectionTimeout = candidate
	})
	if err != nil {
		r.log.Warn("set the election timeout", "err", err)
	}
}

func (r *Raft) noteSetback(term uint64, what string) {
	before := r.followerTimeout()
	r.backoff.addSetback(term)
	if now := r.followerTimeout(); now > before {
		r.log.Info(what+": raising the election timeout for a while", "node", r.cfg.NodeID, "dur", now)
	}
}

// watchSilence finds out what has become of each leader that falls silent, until ctx ends.
func (r *Raft) watchSilence(ctx context.Context) error {
	var examined time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.leaderSilent:
		}
		term, last := r.node.CurrentTerm(), r.node.LastContact()
		id, addr := r.Leader()
		follows := id != "" && id != r.cfg.NodeID
		if !follows || last.Equal(examined) || time.Since(last) < suspectAfter {
			continue
		}
		examined = last
		if r.hasLostTerm(ctx, state.Member{ID: id, Addr: addr}, term, last) {
			_ = ctxtime.Sleep(ctx, r.electionDelay())
			r.leaderGone.Store(&last)
		}
	}
}

// hasLostTerm reports whether the leader of a term, silent since last, surely leads no more. If it says so itself, it
// was only slow, which is a setback.
func (r *Raft) hasLostTerm(ctx context.Context, leader state.Member, term uint64, last time.Time) bool {
	ctx, cancel := context.WithDeadline(ctx, last.Add(maxTimeout))
	defer cancel()
	for ctx.Err() == nil {
		answer, err := r.probe(ctx, leader, term)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if answer.Granted || answer.Term > term {
			r.noteSetback(term, "a slow leader lost its term")
			return true
		}
		_ = ctxtime.Sleep(ctx, defaultTimeout/deadSilence)
		if r.node.LastContact().After(last) && r.node.CurrentTerm() == term {
			return false
		}
	}
	return false
}

// probe asks a manager for a pre-vote, which changes nothing. The answer has the manager's term if that is later, and
// is granted only if the manager knows no leader. It is zero after an error.
func (r *Raft) probe(ctx context.Context, m state.Member, term uint64) (hraft.RequestPreVoteResponse, error) {
	req := hraft.RequestPreVoteRequest{RPCHeader: r.header(), Term: term, LastLogTerm: math.MaxUint64}
	var answer hraft.RequestPreVoteResponse
	err := r.await(ctx, func() error {
		return r.trans.RequestPreVote(hraft.ServerID(m.ID), hraft.ServerAddress(m.Addr), &req, &answer)
	})
	if err != nil {
		return hraft.RequestPreVoteResponse{}, err
	}
	return answer, nil
}
