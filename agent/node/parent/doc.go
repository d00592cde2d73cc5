// Package parent is the process that `meshswarm up` becomes: it keeps the node's process ID and the lock of its data
// directory, and runs the agent as its child. So an agent can be replaced without a service manager noticing.
//
// The parent knows nothing of swarms, and has no keys. It passes on signals, and ends when its agent does, with the
// same exit code. If it is killed, its agents die too.
//
// An upgrade (upgrade.go) begins with the agent's request:
//
//  1. The parent starts the new program as a second agent. If that does not start, nothing has changed.
//  2. It connects the two, and the old one hands over to the new one (agent/handover.go, agent/takeover.go).
//  3. The new agent is on trial until it reports that it is healthy. If it ends, falls silent or takes too long, the
//     parent starts another agent of its own program, which takes over in the same way.
//  4. The parent renames the new program to the installed one, and executes it, staying the parent of the same agents.
//     The old agent ends when its connections have.
//
// Main runs before most of the program is initialized (cmd/meshswarm/early), in one goroutine on the main thread: the
// kernel kills a child when the thread that started it ends. One more goroutine for each agent reads its messages.
//
// agent/takeover.go decides when a new agent is healthy. For the new agent to inherit a listener, open it through
// handover.Sockets. To pass on state, add it to the type release in agent/handover.go, or to netstack.Handover for the
// data plane.
//
// Client is the agent's side. Messages (protocol.go) pass between versions of the program, and never change.
package parent
