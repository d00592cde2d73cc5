package api

import (
	"context"
	"time"
)

// A files task gives `meshswarm cp` a container with the volumes of a service whose own tasks do not run. It is the
// task of a one-off command that has no command: it counts as running, but its container is never started.

// FilesRenewal is how often the client of a files task calls StartOneOff. The leader removes the task after 30 s
// without such a call.
const FilesRenewal = 5 * time.Second

// FilesSpec chooses the replica whose volumes a files task gets.
type FilesSpec struct {
	// Replica is a slot, or a node for a global service. The default is the first replica.
	Replica string `json:"replica,omitempty"`
}

// CreateFiles creates a files task. Once that runs, copy files at TaskEngine. Keep it with StartOneOff, and end it like
// a one-off command.
func (c Client) CreateFiles(ctx context.Context, service string, s FilesSpec) (OneOff, error) {
	return call[OneOff](ctx, c, RouteCreateFiles.For(service), s)
}
