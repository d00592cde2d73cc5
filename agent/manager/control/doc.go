// Package control is the swarm's control API, as Swarm calls it. Backend reads views of a manager's store and proposes
// batches (backend.go), for Docker's own swarm router and for the own routes that need only the store (routes.go).
//
// A change is decided on a view, and decided again if the store changes before it is applied. Package validate checks
// its spec first. The files that list objects also convert them to Docker's types, and so determine what the docker
// command shows.
//
//	services          services.go, service_update.go, service_status.go; service_ports.go and service_placement.go
//	                  check a spec against the swarm; service_reasons.go: who gets the label with reason codes
//	tasks             tasks.go, task_view.go; one_off.go: meshswarm run; runs.go: scheduled jobs; logs.go, log_*.go
//	stacks            deploys.go: the history and the queue; deploy_runner.go carries deploys out, on stack_view.go;
//	                  deploys_parts.go: large ones; deploys_hand.go: changes beside them; deploys_audit.go: their
//	                  entries in the audit log; dry_run.go; stack_volumes.go, discards.go: their volumes
//	protection        service_protection.go keeps the labels that Docker's clients leave out by accident
//	egress lists      egress.go checks them; egress_refusals.go asks the nodes what they have refused
//	nodes, the swarm  nodes.go, swarm.go, ca.go; users.go, users_update.go; backups.go; webhooks.go
//	networks          network_create.go, network_view.go, network_endpoints.go, ingress_move.go
//	secrets, configs  secrets.go, configs.go; content.go: what they share, including rotation
//	volumes           node_volumes.go, cluster_volumes.go; volume_sets.go: moves, failovers, snapshots;
//	                  volume_notes.go: warnings; service_data.go refuses updates that would hide data
//	sites             service_sites.go, site_front.go and dns.go check them; web_list.go lists them with their
//	                  certificates
//	deployers         scope.go limits what they see, and scope_guard.go what they change; scope_images.go;
//	                  confinement.go: the nodes and memory of their stacks
//	shared            lookup.go finds objects by ID or name; errors.go has Docker's texts
//
// Its subpackages:
//
//	validate  fills in the defaults of specs, and checks them
//	scope     decides what a deployer sees and may deploy
//	apierr    makes errors with an HTTP status
//	notify    posts the swarm's problems to webhooks
//	backups   keeps off-site backups of the swarm
//
// Job slots are numbered from 1, like those of services. Only a task list with Docker's hidden _up-to-date filter
// numbers them from 0, because the docker command's job display relies on that.
//
// The package does not forward requests to the leader (agent/apiserver), does not decide what runs where (sched), does
// not move nodes in or out of the swarm (package agent does that, behind LocalNode) and does not fetch logs
// (agent/manager/dispatch and agent/rpc do that, behind Cluster).
//
// Everything exported is safe for concurrent use. A log stream has a goroutine for each task, which ends with the
// request. Only RunDeploys has state.
package control
