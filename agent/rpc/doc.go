// Package rpc is the control port: nodes call managers there, and managers call each other.
//
// One TCP port (2377) speaks TLS 1.3 with the node certificates of package secrets. ALPN selects the protocol:
//
//	meshswarm-raft-2  streams for raft (RaftStream), managers only; a repeated message takes one byte (repeat_conn.go)
//	h2                HTTP/2: requests and streams, whose routes are in one table (routes.go)
//
// Two more protocols carry other connections: meshswarm-relay leads to the manager's relay for the mesh (relay.go), and
// meshswarm-tunnel through this manager to another one (tunnel.go).
//
// Each route requires an Access. The certificate says who the peer is. ServerConfig.Allowed, which is called for every
// request and every raft stream, decides whether that node is still a member. Server.Cut closes all connections of a
// node that was removed. A handler gets its caller from PeerFrom.
//
// Limits: a handshake may take 8 s. Connections are limited in total, per node and, before they have presented a
// certificate, per source; the oldest of those are closed to make room, so that idle connections keep no node out.
// Headers, bodies and messages have maximum sizes. Each caller may have a few ordinary requests in progress, at a
// limited rate. A connection ends when the certificate that opened it expires. Refusals are counted. Forbidden requests
// from nodes are logged, one line in ten seconds for each node and message (LogLimiter); clients that do not speak TLS
// only at debug level. A certificate from a CA that the swarm no longer trusts is refused, even on old connections.
//
// Client calls a manager at an address with the node's identity, which may be replaced at any time (a renewal): new
// connections use the newest. HTTP/2 pings detect a dead manager within five seconds. Join is for a node without an
// identity: it fetches the CA's certificate, checks it against the digest in the join token, and only then sends the
// token.
//
// Sessions, and what managers request from nodes, are Streams: full-duplex HTTP/2 requests that carry JSON messages,
// each after its length in four bytes. An empty message is a sign of life.
//
// Server.Run owns the accept loop, a goroutine for each handshake, and those of net/http. It returns when all handlers
// have returned. Client has a goroutine for each streamed body, which ends with that body (batched_body.go).
//
// Start with server.go and client.go. The leader's side of a join is agent/manager/dispatch/joiner.go.
//
// The messages themselves belong to the packages that register handlers, above all to dispatch.
package rpc
