package raft

import (
	"io"
	"strings"
	"time"

	hraft "github.com/hashicorp/raft"
)

// Every request between managers is for a node ID, not for an address: managers may come back with other addresses,
// even with each other's, and an answer from the wrong one would count as a vote, or as an entry on disk, that does not
// exist. So the address that hashicorp/raft dials contains the ID of the manager that has to answer, and the connection
// is refused when another one does.

// peerAddress is the address by which the stream dials a manager: ID@host:port, with the address of the configuration.
func peerAddress(id hraft.ServerID, addr hraft.ServerAddress) hraft.ServerAddress {
	return hraft.ServerAddress(string(id) + "@" + string(addr))
}

// splitPeerAddress is its inverse. Without an ID any manager may answer.
func splitPeerAddress(at string) (id, addr string) {
	if id, addr, ok := strings.Cut(at, "@"); ok {
		return id, addr
	}
	return "", at
}

// DecodePeer implements hraft.Transport: the address alone, also of a candidate (see voters.go).
func (t *transport) DecodePeer(b []byte) hraft.ServerAddress {
	_, addr := splitPeerAddress(string(b))
	return hraft.ServerAddress(addr)
}

// AppendEntries implements hraft.Transport.
func (t *transport) AppendEntries(id hraft.ServerID, at hraft.ServerAddress, req *hraft.AppendEntriesRequest,
	resp *hraft.AppendEntriesResponse) error {
	return t.NetworkTransport.AppendEntries(id, peerAddress(id, at), req, resp)
}

// AppendEntriesPipeline implements hraft.Transport.
func (t *transport) AppendEntriesPipeline(id hraft.ServerID, at hraft.ServerAddress) (hraft.AppendPipeline, error) {
	return t.NetworkTransport.AppendEntriesPipeline(id, peerAddress(id, at))
}

// RequestVote implements hraft.Transport. It asks once more after a timeout, which hashicorp/raft would take for a
// refusal: the voter has two synced writes to make.
func (t *transport) RequestVote(id hraft.ServerID, at hraft.ServerAddress, req *hraft.RequestVoteRequest,
	resp *hraft.RequestVoteResponse) error {
	began := time.Now()
	err := t.NetworkTransport.RequestVote(id, peerAddress(id, at), req, resp)
	if err == nil || time.Since(began) < transportTimeout {
		return err
	}
	return t.NetworkTransport.RequestVote(id, peerAddress(id, at), req, resp)
}

// RequestPreVote implements hraft.WithPreVote.
func (t *transport) RequestPreVote(id hraft.ServerID, at hraft.ServerAddress, req *hraft.RequestPreVoteRequest,
	resp *hraft.RequestPreVoteResponse) error {
	return t.NetworkTransport.RequestPreVote(id, peerAddress(id, at), req, resp)
}

// InstallSnapshot implements hraft.Transport.
func (t *transport) InstallSnapshot(id hraft.ServerID, at hraft.ServerAddress, req *hraft.InstallSnapshotRequest,
	resp *hraft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, peerAddress(id, at), req, resp, data)
}

// TimeoutNow implements hraft.Transport.
func (t *transport) TimeoutNow(id hraft.ServerID, at hraft.ServerAddress, req *hraft.TimeoutNowRequest,
	resp *hraft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, peerAddress(id, at), req, resp)
}
