// Package dns is the service DNS of a node. It answers queries for the names of services and tasks, and forwards all
// others to upstream name servers. It also answers for the hosts of sites that those servers do not know.
//
// Names is the pure part: which addresses a name has for a task, given the task's networks and its stack. A Server
// answers at one pair of sockets, those of a task's 127.0.0.11 or of a network's gateway. It asks its View for the
// current state at each query, so it caches nothing and has nothing to update. The Forwarder, one for all servers of a
// node, merges identical concurrent queries. ResolvConf follows the host's list of name servers.
//
// answer.go builds the answers and sets their TTL, and names.go decides what a name means. Which names exist is decided
// in agent/node/dataplane/tables.go. filter.go connects a server to its clients' egress lists.
//
// The package does not know where packets go: its caller opens the sockets, and dials the name servers.
//
// What runs: one goroutine per socket, one per TCP connection, and one per query that is being forwarded.
// Server.Close waits for all of them.
package dns
