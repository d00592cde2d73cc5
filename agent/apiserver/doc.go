// Package apiserver serves the Docker Engine API, versions 1.24 to 1.51, on a node's socket, so that the unmodified
// docker command, its client library and every tool for Swarm managers work with it. It also serves meshswarm's own
// routes below /meshswarm/, whose client is agent/api.
//
// One router (router.go) has all routes: it lists Docker's, and own_handlers.go attaches handlers to the values of
// api.Route. There are four kinds:
//
//   - Swarm routes (/swarm, /services, /nodes, /tasks, /secrets, /configs) go to agent/manager/control on the leader.
//     Other managers forward them (forward.go) and, after a change, wait until their own store has caught up, so that
//     users read their own writes. A worker answers with Docker's own 503. The own routes that change the swarm work in
//     the same way.
//   - Networks and volumes combine those of the swarm with those of the node's engine.
//   - System routes (_ping, version, info) return the engine's responses with the part about the swarm replaced.
//   - All other requests are proxied to the node's engine (proxy.go), including connection upgrades. Sandbox containers
//     are hidden from lists, and containers that share a sandbox's namespace are shown with their networks and ports in
//     the swarm.
//
// The other files, by topic:
//
//	docker info, events  system.go, events.go
//	networks, volumes    networks.go, volumes.go; snapshots.go
//	own routes           own_routes.go: those about one node; stats_routes.go, node_log.go, node_program.go
//	                     (upgrades)
//	other nodes          task_proxy.go, node_proxy.go; task_exec.go: secrets as variables; network_proxy.go:
//	                     meshswarm proxy
//	containers           containers.go, container_view.go; container_*.go and network_connect.go for networks of the
//	                     swarm
//	API versions         engine_version.go lowers a request's version to the engine's, and rejects options that it
//	                     lacks; engine_old_clients.go raises it; newer_fields.go translates or refuses newer fields
//	other releases       old_commands.go refuses old commands; features.go: routes that need a newer swarm
//	remote users         users_server.go, users_request.go: their port, open while any user has access; viewer.go
//	                     applies the rules of agent/manager/access; audit.go logs changes
//	deployers            deployer.go applies the rules of api.Route and deployer_routes.go; deployer_swarm.go and
//	                     deployer_nodes.go have the handlers that differ for them
//	uploads              uploads.go turns a delta in the body of a build or a load into the whole archive
//	deployers' images    deployer_builds.go: building and loading; deployer_images.go: what they see and may name
//
// # Reaching into a task
//
// For `service exec` and similar commands, the manager finds the task's node, and passes the request on through the
// mesh (task_proxy.go). That node gives managers access to this one container (agent/task_proxy.go), and to the task's
// ports from inside its sandbox (netstack/sandbox/connect.go).
//
// # docker run --network
//
// A container in an attachable network is created so that it joins a sandbox by name (container_create.go). Starting it
// requests a task without a service from the leader (container_start.go, agent/manager/attach.go). That task creates
// the sandbox, and ends with the container (agent/worker/executor/attachment.go). `network connect` gives a running
// container another task, whose sandbox joins the container's namespace (container_join.go).
//
// Server.Handler serves requests that another manager forwards over mTLS: swarm routes only, which are never forwarded
// a second time. agent/rpc decides who may call it. agent/node/listen opens the addresses.
//
// Concurrency: there is one goroutine per request (net/http), and one per task in a log stream. All of them end with
// Run's context. Everything exported is safe for concurrent use. The package keeps no state of its own except recent
// events, users' connections, the changed networks of containers (in a file), and the API version that the engine last
// reported.
package apiserver
