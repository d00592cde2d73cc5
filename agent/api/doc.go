// Package api describes meshswarm's own API, and is its client: the routes below /meshswarm/, which a node serves
// beside the Docker Engine API. Each route is one Route value (route.go, routes_*.go), from which the servers, the
// client and the access rules take all that they know about it. The types of requests and responses, and a method of
// Client for each route, are in the file of their topic or in requests.go.
//
// docs/reference/api.md lists the routes, and docs/contributing/new-route.md says how to add one. The subpackage
// allowlist has the fields of all answers that may leave the swarm.
//
// The package needs neither Linux nor a node in the same process. A Client is safe for concurrent use.
//
// A swarm below state.Oldest is not supported. Level, and any request for a route that it lacks, return ErrOldSwarm.
package api
