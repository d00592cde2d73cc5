package volume

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/state"
)

// awaitUsers waits until the services of a restored set are ready, as `service update` does.
func awaitUsers(ctx context.Context, p *command.Program, node *client.Client, set *state.VolumeSet) error {
	var names []string
	for _, u := range set.Users {
		names = append(names, u.Service)
	}
	slices.Sort(names)

	for _, name := range slices.Compact(names) {
		if err := awaitService(ctx, p, node, name); err != nil {
			return fmt.Errorf("%s is restored, but service %s is not ready: %w", set.Name(), name, err)
		}
	}
	return nil
}

func awaitService(ctx context.Context, p *command.Program, node *client.Client, name string) error {
	s, _, err := node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	if mode := s.Spec.Mode; mode.ReplicatedJob != nil || mode.GlobalJob != nil { // a job serves nobody
		return nil
	}

	fmt.Fprintf(p.Err, "waiting until %s is ready\n", name)
	return converge.Wait(ctx, p, node, s.ID, converge.Options{Quiet: true})
}
