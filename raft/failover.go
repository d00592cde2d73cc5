package raft

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

// In hashicorp/raft a follower checks its leader at random times, one to three timeouts after the last contact. This
// file makes failover faster and more predictable, without more frequent heartbeats:
//
//   - A leader whose process has ended is replaced as soon as that is certain: its connections have ended, its address
//     refuses new ones, and it has been silent for a quarter of the timeout.
//   - A leader that is only silent is replaced when the timeout is over.
//   - A manager that is the only one leads at once.
//
// The followers try one after another, so that they do not split the votes.

const (
	// stagger divides the timeout: the attempts of two followers are timeout/stagger apart.
	stagger = 8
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
		voterCheck:       voterCheck{stable: stable},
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

// watchLeader starts an election when the leader is dead or silent, until ctx ends.
func (r *Raft) watchLeader(ctx context.Context) error {
	timeout := r.cfg.HeartbeatTimeout
	if r.voters() == 1 && r.votes() {
		r.campaign(ctx)
	}
	look := time.NewTicker(timeout / 20)
	defer look.Stop()
	var rechecked time.Time // the last contact with the leader that was already given up
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.stream.hangups:
			if r.isDead(ctx) {
				r.takeOver(ctx)
			}
		case <-look.C:
			r.terms.observe(r.node.CurrentTerm())
			last := r.node.LastContact()
			if r.node.State() != hraft.Follower || last.IsZero() || last.Equal(rechecked) {
				continue
			}
			if time.Since(last) >= timeout+r.electionDelay() {
				rechecked = last
				r.recheckLeader()
			}
		}
	}
}

// electionDelay returns how long this follower waits, so that the followers do not all become candidates at once.
func (r *Raft) electionDelay() time.Duration {
	leader, _ := r.Leader()
	var ids []string
	for _, m := range r.Members() {
		if m.Voter && m.ID != leader {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return time.Duration(max(0, slices.Index(ids, r.cfg.NodeID))) * r.cfg.HeartbeatTimeout / stagger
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
		if leader, _ := r.Leader(); leader != id || since < silence || since > r.cfg.HeartbeatTimeout {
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
	_ = ctxtime.Sleep(ctx, r.electionDelay())
	leader, _ := r.Leader()
	replaced := leader != "" && leader != dead
	heardRecently := time.Since(r.node.LastContact()) < r.cfg.HeartbeatTimeout/deadSilence
	if replaced || heardRecently {
		return
	}
	if r.node.State() != hraft.Follower || !r.votes() {
		return
	}
	r.log.Info("the leader is dead: asking for the votes", "node", r.cfg.NodeID, "peer", dead)
	r.campaign(ctx)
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

// recheckLeader makes hashicorp/raft check the leader now. It has no call for that, but checks whenever its timeout
// gets shorter, so this resets the timeout and then shortens it slightly.
func (r *Raft) recheckLeader() {
	for _, share := range []float64{1, recheckShare} {
		err := r.reload(func(c *hraft.ReloadableConfig) {
			c.HeartbeatTimeout = time.Duration(float64(r.cfg.HeartbeatTimeout) * share)
		})
		if err != nil {
			r.log.Warn("look for the leader", "err", err)
			return
		}
	}
}

func (r *Raft) header() hraft.RPCHeader {
	return hraft.RPCHeader{
		ProtocolVersion: hraft.ProtocolVersionMax, ID: []byte(r.cfg.NodeID),
		Addr: r.trans.EncodePeer(hraft.ServerID(r.cfg.NodeID), hraft.ServerAddress(r.cfg.Addr)),
	}
}
