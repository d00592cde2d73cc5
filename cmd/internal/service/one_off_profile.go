package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// Profiles gives `run` the services of a Compose project's inactive profiles.
type Profiles interface {
	// Flags say where the project is.
	Flags() []cli.Flag
	// Source returns what they say.
	Source() compose.Source
	// Create creates a service for one command. It returns nil if no inactive profile has a service with that name.
	Create(ctx context.Context, node *client.Client, name string, noDeps bool) (*Temporary, error)
}

// ErrNoProject is in the error of Profiles.Create if the working directory has no Compose project that can be read.
var ErrNoProject = errors.New("a service of an inactive profile needs its Compose file")

// Temporary is a service that exists for one command.
type Temporary struct {
	swarm.Service
	// Remove removes the service, and what was created with it. It prints its errors.
	Remove func(context.Context)
}

// findRunnable returns the service for `run`. Remove is nil if it is a deployed one. A name in the project wins over
// the beginning of an ID.
func findRunnable(ctx context.Context, p *command.Program, node *client.Client, profiles Profiles, name string,
	noDeps bool) (*Temporary, error) {
	s, _, lookUpErr := node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
	if !mayBeShort(name, s, lookUpErr) {
		return &Temporary{Service: s}, lookUpErr
	}

	made, err := profiles.Create(ctx, node, name, noDeps)
	if made != nil || (err != nil && !errors.Is(err, ErrNoProject)) {
		return made, err
	}

	s, lookUpErr = NamesHere(p, node).In(profiles.Source()).guessing().service(ctx, name)
	if !errdefs.IsNotFound(lookUpErr) {
		return &Temporary{Service: s}, lookUpErr
	}

	missing := fmt.Errorf("no such service: %s; to run an image, use `meshswarm service create IMAGE`", name)
	if err != nil && serviceHint(ctx, node, name) == "" {
		return nil, fmt.Errorf("%w\nnote: %w", missing, err)
	}
	return nil, suggestService(ctx, node, name, missing)
}

// useOwnCommand makes a one-off command run its service's command, if the user has given none.
func useOwnCommand(spec *api.OneOffSpec, s swarm.Service) {
	if len(spec.Command)+len(spec.Entrypoint) == 0 {
		spec.Command = s.Spec.TaskTemplate.ContainerSpec.Args
	}
}
