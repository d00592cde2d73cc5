package state

import "time"

// Swarm's defaults for what a service's spec leaves out, where more than one package needs them.
const (
	// DefaultRestartDelay is the time between the end of a task and its replacement.
	DefaultRestartDelay = 5 * time.Second
	// DefaultStopGrace is how long a container has between its stop signal and SIGKILL, as in Docker.
	DefaultStopGrace = 10 * time.Second
	// DefaultMonitor is how long an update watches a new task for failures.
	DefaultMonitor = 5 * time.Second
)
