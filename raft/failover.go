package raft

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

// In hashicorp/raft a follower checks its leader at random times, one to three timeouts after the last contact. This
// file makes failover faster and more predictable, without more frequent heartbeats:
//
//   - A leader whose process has ended is replaced as soon as that is certain: its connections have ended, its address
//     refuses new ones, and it has been silent for a quarter of the timeout.
//   - A leader that is only silent is replaced when the timeout is over (timeouts.go).
//   - A manager that is the only one leads at once.
//
// The followers try one after another, so that they do not split the votes.

const (
	// stagger divides the timeout: the attempts of two followers are timeout/stagger apart. That is more than their
	// last heartbeats usually are.
	stagger = 6
	// deadSilence divides the timeout, too: followers check whether a leader is dead once it has been silent for
	// timeout/deadSilence. A leader sends at least ten heartbeats in a timeout.
	deadSilence = 4
	// leaseShare and recheckShare keep the order that hashicorp/raft requires: lease <= heartbeat timeout.
	leaseShare   = 0.9
	recheckShare = 0.95
)

// transport wraps hashicorp/raft's transport. It addresses managers by ID, prepares incoming requests (voterCheck), and
// lets this manager send requests to itself (campaign).
type transport struct {
	*hraft.NetworkTransport
	voterCheck
	requests chan hraft.RPC
	ended    chan struct{} // closed when no more requests are passed on
}

// newTransport passes the peers' requests on until the channel closed is closed.
func newTransport(inner *hraft.NetworkTransport, stable *stableStore, closed <-chan struct{}) *transport {
	t := &transport{
		NetworkTransport: inner,
		stable:           stable,
		requests:         make(chan hraft.RPC),
		ended:            make(chan struct{}),
	}
	go func() {
		defer close(t.ended)
		for {
			select {
			case rpc := <-inner.Consumer():
				t.admit(rpc)
				select {
				case t.requests <- rpc:
				case <-closed:
					return
				}
			case <-closed:
				return
			}
		}
	}()
	return t
}

// Consumer implements hraft.Transport.
func (t *transport) Consumer() <-chan hraft.RPC { return t.requests }

// watchLeader starts an election when the leader is dead, until ctx ends.
func (r *Raft) watchLeader(ctx context.Context) error {
	if r.voters() == 1 && r.votes() {
		r.campaign(ctx)
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.stream.hangups:
			if r.isDead(ctx) {
				r.takeOver(ctx)
			}
		}
	}
}

// earlierFollowers returns the followers whose turn to become a candidate comes before this one's.
func (r *Raft) earlierFollowers() []state.Member {
	leader, _ := r.Leader()
	return slices.DeleteFunc(r.Members(), func(m state.Member) bool {
		return !m.Voter || m.ID == leader || m.ID >= r.cfg.NodeID
	})
}

// electionDelay returns how long this follower waits, so that the followers do not all become candidates at once.
func (r *Raft) electionDelay() time.Duration {
	return time.Duration(len(r.earlierFollowers())) * r.cfg.HeartbeatTimeout / stagger
}

// isDead reports whether the leader's process has surely ended: nothing listens at its address, and it is silent.
func (r *Raft) isDead(ctx context.Context) bool {
	id, addr := r.Leader()
	if id == "" || id == r.cfg.NodeID {
		return false
	}
	silence := r.cfg.HeartbeatTimeout / deadSilence
	_ = ctxtime.Sleep(ctx, silence-time.Since(r.node.LastContact()))
	for ctx.Err() == nil {
		since := time.Since(r.node.LastContact())
		if leader, _ := r.Leader(); leader != id || since < silence || since > r.followerTimeout() {
			return false
		}
		c, err := r.stream.Dial(hraft.ServerAddress(addr), silence)
		if err == nil {
			_ = c.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		_ = ctxtime.Sleep(ctx, silence/10) // a busy machine may be late with its answer
	}
	return false
}

// takeOver makes this manager a candidate after its electionDelay, unless another manager was faster.
func (r *Raft) takeOver(ctx context.Context) {
	dead, _ := r.Leader()
	earlier := r.earlierFollowers()
	_ = ctxtime.Sleep(ctx, r.electionDelay())
	if !r.mayReplace(dead) || r.anyCampaigns(ctx, earlier) {
		return
	}
	if r.mayReplace(dead) { // the answers took time
		r.log.Info("the leader is dead: asking for the votes", "node", r.cfg.NodeID, "peer", dead)
		r.campaign(ctx)
	}
}

// mayReplace reports whether this manager is a follower that knows of no other successor to a dead leader.
func (r *Raft) mayReplace(dead string) bool {
	leader, _ := r.Leader()
	replaced := leader != "" && leader != dead
	heardRecently := time.Since(r.node.LastContact()) < r.cfg.HeartbeatTimeout/deadSilence
	if replaced || heardRecently || r.trans.stable.isVoting() {
		return false
	}
	return r.node.State() == hraft.Follower && r.votes()
}

// anyCampaigns reports whether one of the followers may be a candidate whose request has not arrived yet. A candidate
// first writes its term, and answers nothing meanwhile.
func (r *Raft) anyCampaigns(ctx context.Context, followers []state.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.HeartbeatTimeout/2)
	defer cancel()
	term := r.node.CurrentTerm()
	return slices.ContainsFunc(followers, func(m state.Member) bool {
		answer, _ := r.probe(ctx, m, term) // one that cannot be reached is no rival
		return answer.Term > term || ctx.Err() != nil
	})
}

// campaign starts an election, by the request that a leader sends to transfer its leadership (TimeoutNow).
func (r *Raft) campaign(ctx context.Context) {
	answer := make(chan hraft.RPCResponse, 1)
	select {
	case r.trans.requests <- hraft.RPC{Command: &hraft.TimeoutNowRequest{RPCHeader: r.header()}, RespChan: answer}:
	case <-ctx.Done():
	}
}

func (r *Raft) votes() bool {
	m, ok := r.member(r.cfg.NodeID)
	return ok && m.Voter
}

func (r *Raft) header() hraft.RPCHeader {
	return hraft.RPCHeader{
		ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(r.cfg.NodeID),
		Addr: r.trans.EncodePeer(hraft.ServerID(r.cfg.NodeID), hraft.ServerAddress(r.cfg.Addr)),
	}
}
