// Package control is the swarm's control API, as Swarm calls it. Backend reads views of a manager's store and proposes
// batches (backend.go), for Docker's own swarm router and for the own routes that need only the store (routes.go).
//
// A change is decided on a view, and decided again if the store changes before it is applied. Package validate checks
// its spec first. The files that list objects also convert them to Docker's types, and so determine what the docker
// command shows.
//
// Files begin with the name of their object, such as service or network. Start with services.go. The less obvious ones:
//
//	deploys.go             the history and the queue of a stack's deploys; deploy_runner.go carries them out
//	service_protection.go  keeps the labels that Docker's clients leave out by accident
//	service_data.go        refuses updates that would hide data
//	scope.go               limits what deployers see, and scope_guard.go what they change
//	one_off.go, runs.go    `meshswarm run`; scheduled jobs
//	content.go             what secrets and configs share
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
