package raft

import (
	"context"
	"slices"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// Beside its heartbeats, hashicorp/raft sends each follower a request after every CommitTimeout. Only these requests
// tell a follower that the last entry is committed, and only they repeat a request that has failed. The replicator does
// both when they are needed, so CommitTimeout can be long, and an idle leader sends little more than heartbeats.

const (
	// commitTimeouts is CommitTimeout as a multiple of the heartbeat timeout. It remains the pause after a snapshot
	// that could not be sent.
	commitTimeouts = 2
	// noticeDelay is how long the leader waits for another entry, which would carry the commit index for free.
	noticeDelay = 20 * time.Millisecond
)

// resendBackoff has the pauses between the attempts to send entries.
var resendBackoff = ctxtime.Backoff{First: 50 * time.Millisecond, Max: transportTimeout}

// replicator is the transport as hashicorp/raft uses it. It repeats failed requests, and sends commit notices: requests
// without entries, which only carry the commit index.
type replicator struct {
	*transport
	log    *logger
	closed <-chan struct{}
	due    chan struct{} // a follower may need a notice
	// sending counts the notices on their way. They end when the transport is closed.
	sending sync.WaitGroup

	mu        sync.Mutex
	term      uint64
	followers map[hraft.ServerID]*progress // in term
}

// progress is what a follower has confirmed in the present term.
type progress struct {
	server hraft.Server
	// notice is the request for a notice, without the commit index. PrevLogEntry is the follower's last entry.
	notice  hraft.AppendEntriesRequest
	told    uint64 // the commit index that it knows
	failed  bool   // the last request got no answer
	sending bool   // a notice is on its way
}

// waits reports whether the follower has entries that it does not know to be committed, and can be told.
func (p *progress) waits() bool { return p.told < p.notice.PrevLogEntry && !p.failed && !p.sending }

func newReplicator(t *transport, log *logger, closed <-chan struct{}) *replicator {
	return &replicator{transport: t, log: log, closed: closed, due: make(chan struct{}, 1)}
}

// AppendEntries implements hraft.Transport. Unless the request is a heartbeat, it tries until the follower answers, or
// the request is out of date.
func (r *replicator) AppendEntries(id hraft.ServerID, at hraft.ServerAddress, req *hraft.AppendEntriesRequest,
	resp *hraft.AppendEntriesResponse) error {
	to := hraft.Server{ID: id, Address: at}
	isHeartbeat := req.PrevLogEntry == 0 && len(req.Entries) == 0
	for attempt := 0; ; attempt++ {
		err := r.send(to, req, resp)
		if err == nil || isHeartbeat || !r.leads(to, req.Term) {
			return err
		}
		select {
		case <-time.After(resendBackoff.Pause(attempt)):
		case <-r.closed:
			return err
		}
		if !r.leads(to, req.Term) {
			return err
		}
		r.log.Error("failed to appendEntries to", "peer", to, "error", err) // as hashicorp/raft would
	}
}

// leads reports whether this manager is the leader of term, and has a member at that address.
func (r *replicator) leads(member hraft.Server, term uint64) bool {
	node := r.node.Load()
	if node == nil || node.State() != hraft.Leader || node.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(node.GetConfiguration().Configuration().Servers, func(s hraft.Server) bool {
		return s.ID == member.ID && s.Address == member.Address
	})
}

// send sends a request once, and records what the answer says about the follower.
func (r *replicator) send(to hraft.Server, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	err := r.transport.AppendEntries(to.ID, to.Address, req, resp)
	r.mu.Lock()
	defer r.mu.Unlock()
	if req.Term < r.term {
		return err
	}
	if req.Term > r.term {
		r.term, r.followers = req.Term, map[hraft.ServerID]*progress{}
	}
	p := r.followers[to.ID]
	if p == nil {
		p = new(progress)
		r.followers[to.ID] = p
	}
	p.server, p.failed = to, err != nil
	switch {
	case err != nil:
		p.told = 0 // a follower that restarts forgets the commit index
	case resp.Success:
		p.accepted(req)
	default:
		p.notice, p.told = hraft.AppendEntriesRequest{}, 0 // hashicorp/raft finds out which entries it has
	}
	if p.waits() {
		wakeup.Send(r.due)
	}
	return err
}

// accepted records that the follower has accepted a request.
func (p *progress) accepted(req *hraft.AppendEntriesRequest) {
	notice := *req
	notice.Entries = nil
	if n := len(req.Entries); n > 0 {
		notice.PrevLogEntry, notice.PrevLogTerm = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	if notice.PrevLogEntry > p.notice.PrevLogEntry {
		p.notice = notice
	}
	p.told = max(p.told, min(req.LeaderCommitIndex, notice.PrevLogEntry))
}

// run sends the commit notices until ctx ends.
func (r *replicator) run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.due:
		}
		if ctxtime.Sleep(ctx, noticeDelay) != nil {
			return nil
		}
		r.sendNotices()
	}
}

// sendNotices sends the commit index to the followers that wait for it.
func (r *replicator) sendNotices() {
	// The index is read before the term is checked, because a later term's index may stand for other entries.
	committed := r.node.Load().CommitIndex()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.followers {
		// A follower that lacks committed entries gets the index with them. A lower one would tell a learner that it
		// has caught up.
		isBehind := p.notice.PrevLogEntry < committed
		if !p.waits() || isBehind || !r.leads(p.server, r.term) {
			continue
		}
		if committed <= p.told { // a majority is still writing
			wakeup.Send(r.due)
			continue
		}
		to, notice := p.server, p.notice
		notice.LeaderCommitIndex = committed
		p.sending = true
		r.sending.Go(func() {
			_ = r.send(to, &notice, new(hraft.AppendEntriesResponse)) // repeated when the follower answers again
			r.mu.Lock()
			defer r.mu.Unlock()
			p.sending = false
			if p.waits() {
				wakeup.Send(r.due)
			}
		})
	}
}
