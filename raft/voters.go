package raft

import (
	"slices"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"
)

// In Raft a manager votes for any candidate whose log is at least as new as its own, whatever configuration either of
// them has. hashicorp/raft refuses candidates that are not voters in the voter's own configuration. A manager whose log
// is behind may thus refuse the only candidates that can lead: when a leader dies right after it has made a member a
// voter, there would be no leader until it comes back. So every member counts as a voter when it is a candidate.
// Candidates that are not members are refused as before: they may belong to the cluster from before a new one was
// forced.

// A vote is for a manager, not for its address. hashicorp/raft remembers the candidate's address, and treats a second
// request from that address in the same term as a repetition. But another manager may have taken over the address. So
// the address that hashicorp/raft is given starts with the candidate's ID (peerAddress).

// voterCheck checks candidates against the configuration in this manager's log.
type voterCheck struct {
	node   atomic.Pointer[hraft.Raft]
	stable *stableStore
}

// admit prepares a request for a vote so that hashicorp/raft only compares the logs. From a leader's entries, a learner
// finds out whether it has caught up.
func (e *voterCheck) admit(rpc hraft.RPC) {
	if req, ok := rpc.Command.(*hraft.RequestVoteRequest); ok {
		req.Addr = []byte(peerAddress(hraft.ServerID(req.ID), hraft.ServerAddress(req.Addr)))
	}
	if req, ok := rpc.Command.(*hraft.RequestPreVoteRequest); ok && e.stable.isVoting() {
		req.Term = 0 // so it is refused: a second candidate would spoil the election that is in progress
	}
	node := e.node.Load()
	if node == nil {
		return
	}
	var from *hraft.RPCHeader
	switch req := rpc.Command.(type) {
	case *hraft.RequestVoteRequest:
		from = &req.RPCHeader
	case *hraft.RequestPreVoteRequest:
		from = &req.RPCHeader
	case *hraft.AppendEntriesRequest:
		e.stable.learn(req, node.LastIndex())
		return
	default:
		return
	}
	from.ID = voterID(node.GetConfiguration().Configuration().Servers, from.ID)
}

// voterID returns the ID to use for a candidate: its own, or that of a voter if it is a member without a vote.
func voterID(servers []hraft.Server, candidate []byte) []byte {
	i := slices.IndexFunc(servers, func(s hraft.Server) bool { return string(s.ID) == string(candidate) })
	voter := slices.IndexFunc(servers, func(s hraft.Server) bool { return s.Suffrage == hraft.Voter })
	if i < 0 || voter < 0 || servers[i].Suffrage == hraft.Voter {
		return candidate
	}
	return []byte(servers[voter].ID)
}
