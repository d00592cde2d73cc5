// Package site serves the swarm's sites on a node: it terminates TLS, finds the site of each request by host and path,
// and passes the request to a task of the site's service.
//
// The Server opens no port and dials no socket. The data plane hands it the clients of the web ports, and connects it
// to tasks. Its routes come from the node's assignments, so it needs no manager. Keys provides the certificates.
//
//	routing    routes.go; handler.go finds a request's route, or redirects it; default.go: unknown hosts
//	clients    clients.go limits connections; proxy_protocol.go and health.go serve load balancers in front of the
//	           node
//	memory     memory.go has what each thing takes of the node's budget; uploads.go counts the bodies of HTTP/2
//	proxying   forwarded.go builds the request for a task; relay.go returns the response; pool.go retries
//	streams    tunnel.go joins the two ends of a WebSocket; pass.go is for TLS that a node without keys passes on
//	balancing  balance.go chooses a task by its recent behavior (standing.go); task.go keeps its idle connections
//	options    options.go (headers, status), auth.go, forward_auth.go, max_body.go, compress.go; only sites
//	           that set them pay for them
//	rates      rate.go decides which limit a request counts against; rate_buckets.go has the clients' counts
//	probes     probe.go sends a task the request that it has to answer in an update
//	failures   counts.go and failures.go count them for `status`; record.go describes each one for `web logs`
//	guards     are the options that refuse requests; guards.go applies inherited ones, and allow; private_domains.go
//	           closes .internal and the like; paths.go keeps other spellings of a path from evading any of them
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
