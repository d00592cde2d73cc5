// Package api is the client of meshswarm's own API: the routes below /meshswarm/, which a node serves beside the
// Docker Engine API. It has their paths (paths.go), the types of requests and responses, and a method for each route
// (routes.go). The server, agent/apiserver, uses the same paths and types; docs/reference/api.md lists the routes.
//
// A new route needs its path in paths.go, a method in routes.go or in the file of its topic, and a row in
// docs/reference/api.md. Its handler goes into agent/manager/control/routes.go if it needs only the store, and
// otherwise into agent/apiserver/own_routes.go. Decide in agent/manager/access/routes.go whether viewers may call it.
// The subpackage allowlist has the fields of all answers that may leave the swarm.
//
// The package needs neither Linux nor a node in the same process. A Client is safe for concurrent use.
//
// A swarm below state.Oldest is not supported. Level, and any request for a route that it lacks, return ErrOldSwarm.
package api
