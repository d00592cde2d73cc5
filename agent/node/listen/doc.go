// Package listen opens and serves the addresses of a node's API: the unix socket (socket.go), the TCP address for
// clients with certificates (tcp.go), and the addresses for metrics (metrics_server.go). It knows no routes.
//
// Each listener limits its connections so that idle clients cannot keep others out (conn_limit.go), and can be left to
// the next agent in an upgrade (servers.go). Describe a new listener in docs/reference/threat-model.md, and its
// defenses and tests in docs/contributing/defenses.md.
//
// Everything exported is safe for concurrent use. Goroutines run in the caller's errgroup, and end with its context.
package listen
