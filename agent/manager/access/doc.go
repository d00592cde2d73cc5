// Package access lets users reach a swarm from other machines (docs/guides/access.md):
//
//	Authority   signs the certificates of users and of the API that they call. No port between nodes trusts it
//	File        what one user gets: a key, its certificate, the authority's, and the managers' addresses
//	Rights      what a caller may do
//	Rule        what a viewer may ask on one route, and which fields of the answer it gets (routes.go)
//	AuditLog    the changes that were requested at one node, in two files of limited size
//
// A certificate only names its holder. The role is in the store (state.User), beside the certificate's fingerprint,
// and a manager checks with the leader before each request. That costs a round trip, but no revocation list can be out
// of date, and a certificate that is missing from the store is worthless, whoever signed it. The store
// also decides when the access ends, so it can be renewed beyond the end of the certificate.
//
// A viewer's responses are filtered as JSON, on the manager that the viewer called. So one list covers the responses of
// the leader, the engine and other nodes, and a new field stays hidden until it is listed. routes.go lists the routes,
// and agent/api/allowlist their fields. Every route needs a row in agent/apiserver/viewer_test.go.
//
// The audit log is a file on each node instead of a part of the store. That way it also records failed requests and
// changes to a single node, and costs no second commit.
//
// Nothing here listens, dials or runs by itself: agent/apiserver serves the users, and the command line connects with a
// File. Everything is safe for concurrent use.
package access
