// Package control is the swarm's control API, as Swarm calls it. Backend reads views of a manager's store and proposes
// batches (backend.go), for Docker's own swarm router and for the own routes that need nothing else (routes.go). There
// is a file for each kind of object, and a "view" converts stored objects to Docker's types. EventBuffer turns commits
// into Docker's events.
//
// A change is decided on a view, and decided again if the store has changed before it is applied. Its spec is checked
// first, by package validate.
//
// The package does not take requests to the leader (agent/api), does not decide what runs where (sched), does not move
// nodes in or out of the swarm (package agent does that, behind LocalNode) and does not fetch logs (agent/dispatch and
// agent/rpc do that, behind Cluster).
//
// Everything exported is safe for concurrent use. A log stream has a goroutine for each task, which ends with the
// request. The only state is that of EventBuffer.
package control
