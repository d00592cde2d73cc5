// Package site serves the swarm's sites on a node: it terminates TLS, finds the site of each request by host and path,
// and passes the request to a task of the site's service.
//
// The Server opens no port and dials no socket. The data plane hands it the clients of the web ports, and connects it
// to tasks. Its routes come from the node's assignments, so it needs no manager. Keys provides the certificates.
//
// Start with handler.go, which finds a request's route. forwarded.go builds the request for a task, balance.go chooses
// the task, and relay.go returns the response. Only sites that set an option pay for it.
//
// Guards are the options that refuse requests. guards.go applies them, and paths.go keeps other spellings of a path
// from evading them.
//
// A new option of a site is parsed in state/sitespec/options.go, checked against the swarm in
// agent/manager/control/service_sites.go, and applied here.
//
// Its subpackages:
//
//	cert        obtains, renews and distributes the certificates of sites
//	dnszone     changes DNS zones with the swarm's credential, and maintains the address records of sites
//	http1       is one HTTP/1.1 connection to a task, which the handler's goroutine drives itself
//	requestlog  takes recorded requests to the node's store of logs
//
// In an upgrade the old agent's Server is retired: it gets no new clients, and asks existing ones to disconnect with
// their next response. Streams continue until they end.
//
// What runs: Run has net/http's goroutines, one that looks after connections while requests come (tend.go), and one
// for each closed connection whose client has not closed it yet.
package site
