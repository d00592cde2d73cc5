// Package api serves the Docker Engine API, versions 1.24 to 1.51, on a node's socket, so that the unmodified docker
// command, its client library and every tool for Swarm managers work with it.
//
// One router (router.go) serves four kinds of requests:
//
//   - Swarm routes (/swarm, /services, /nodes, /tasks, /secrets, /configs) go to control.Backend. The leader serves
//     them. Other managers forward them to it (forward.go) and, after a change, wait until their own store has caught
//     up, so that users read what they have written. A worker answers with Docker's own 503. The own routes that change
//     the swarm work in the same way; those about one node are in own_routes.go. Package ownapi has their client.
//   - Networks (networks.go) and volumes (volumes.go) are those of the swarm and those of the node's engine.
//   - System routes (system.go: _ping, version, info) return the engine's responses with the part about the swarm
//     replaced.
//   - All other requests are proxied to the node's container engine (proxy.go), including connection upgrades. The API
//     version in the path is lowered to the engine's, and options that the engine is too old for are rejected
//     (engine_version.go). A version that the engine no longer serves is raised (engine_old_clients.go). Sandbox
//     containers are hidden from lists of containers. Containers in the network namespace of a sandbox are shown with
//     their networks and ports in the swarm (container_view.go). The networks of those that users have created can
//     change (network_connect.go).
//
// Fields of newer API versions are translated or refused before a request reaches its route (newer_fields.go).
//
// While people have access, a manager also serves them on a port of their own (people_server.go, people_request.go).
// A viewer's requests and answers pass through the rules of agent/access (viewer.go). Changes go to the audit log
// (audit.go).
//
// Server.Handler serves requests that another manager forwards over mTLS: swarm routes only, which are never forwarded
// a second time. agent/rpc decides who may call it.
//
// Concurrency: there is one goroutine per request (net/http), and one per task in a log stream. All of them end with
// Run's context. Everything exported is safe for concurrent use. The package keeps no state of its own except recent
// events, people's connections, the changed networks of containers (in a file), and the API version that the engine
// last reported.
//
// Below agent/internal, control answers from the store, validate checks specs, listen opens the addresses, and apierr
// gives errors their status.
package api
