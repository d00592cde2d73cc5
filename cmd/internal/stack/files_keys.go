package stack

import (
	"context"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshswarm/meshswarm/state"
)

// removeVersionsWithKeys removes the earlier versions of the project's files that have a key of the swarm. Deployers
// could read it there, and a rollback would give it to tasks again. Until the deploy has succeeded, an undo needs them.
func (f *follower) removeVersionsWithKeys(ctx context.Context) {
	var left []string
	for _, secret := range f.o.paths.WithKeys {
		if f.last.Outcome != state.DeploySucceeded {
			left = append(left, secret)
			continue
		}

		if err := f.node.SecretRemove(ctx, secret); err != nil && !errdefs.IsNotFound(err) {
			left = append(left, secret)
		}
	}

	if len(left) > 0 {
		fmt.Fprintf(f.p.Err, "warning: earlier versions of the project's files still have a key of the swarm: once "+
			"all services are updated, run `meshswarm secret rm %s`\n", strings.Join(left, " "))
	}
}
