package service

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// Names decides what a short name means, such as web for shop_web. In a project's directory, it means that project's
// service and never another's. A full name always wins.
type Names struct {
	p    *command.Program
	node *client.Client
	// files says where the project is.
	files compose.Source
	// mayGuess accepts a short name outside any project too, if only one stack has such a service.
	mayGuess bool
}

// NamesHere returns the Names of the working directory.
func NamesHere(p *command.Program, node *client.Client) Names {
	return Names{p: p, node: node, files: compose.Source{Env: os.Environ(), Machine: Machine(p)}}
}

// In returns the Names of the project with these files.
func (n Names) In(files compose.Source) Names {
	n.files = files
	return n
}

// guessing returns the Names for a command that changes no service.
func (n Names) guessing() Names {
	n.mayGuess = true
	return n
}

// Full returns the full form of a name such as web or web.2, and any other name unchanged.
func (n Names) Full(ctx context.Context, typed string) (string, error) {
	first, _, _ := strings.Cut(typed, ".")
	s, _, err := n.node.ServiceInspectWithRaw(ctx, first, swarm.ServiceInspectOptions{})
	if !mayBeShort(first, s, err) {
		return typed, nil // the caller's own request meets the error again
	}

	// A dot begins the slot, or belongs to the name, as in laravel.test.
	for end, c := range typed + "." {
		if c != '.' {
			continue
		}
		if full, err := n.expand(ctx, typed[:end]); full != "" || err != nil {
			return full + typed[end:], err
		}
	}
	return typed, nil
}

// service returns the service that the user has named, or an error that says which one they may have meant.
func (n Names) service(ctx context.Context, typed string) (swarm.Service, error) {
	s, _, lookUpErr := n.node.ServiceInspectWithRaw(ctx, typed, swarm.ServiceInspectOptions{})
	if !mayBeShort(typed, s, lookUpErr) {
		return s, lookUpErr
	}

	full, err := n.expand(ctx, typed)
	if err != nil {
		return swarm.Service{}, err
	}
	if full == "" {
		return s, suggestIfMissing(ctx, n.node, typed, lookUpErr)
	}

	s, _, err = n.node.ServiceInspectWithRaw(ctx, full, swarm.ServiceInspectOptions{})
	return s, err
}

// mayBeShort reports whether the look-up of a name has found nothing, or only the beginning of IDs.
func mayBeShort(name string, found swarm.Service, err error) bool {
	if err != nil {
		beginsManyIDs := errdefs.IsInvalidArgument(err)
		return errdefs.IsNotFound(err) || beginsManyIDs
	}
	return found.ID != name && found.Spec.Name != name
}

// expand returns the service that a short name means. It returns "" if the name is none, or may not be guessed.
func (n Names) expand(ctx context.Context, short string) (string, error) {
	stacks := readStacks(ctx, n.node)
	having := stacks.having(short)
	if len(having) == 0 {
		return "", nil
	}

	own, isInProject, err := n.ownStacks(ctx, having)
	_, isStack := stacks[short]
	switch {
	case err != nil:
		return "", err
	case len(own) == 1:
		return compose.ServiceName(own[0], short), nil
	case len(own) > 1:
		return "", fmt.Errorf("this project has several stacks with a service %s: write %s", short,
			fullNames(own, short))
	case isInProject:
		return "", fmt.Errorf("this project has no deployed service %s: for another stack's, write %s", short,
			fullNames(having, short))
	case !n.mayGuess || isStack || len(having) > 1:
		return "", nil
	}

	full := compose.ServiceName(having[0], short)
	fmt.Fprintf(n.p.Err, "note: there is no service %s: this is %s\n", short, full)
	return full, nil
}

// Stack returns the project's stack, or "" unless exactly one is deployed.
func (n Names) Stack(ctx context.Context) (string, error) {
	own, _, err := n.ownStacks(ctx, readStacks(ctx, n.node).names())
	if len(own) != 1 {
		return "", err
	}
	return own[0], nil
}

// ownStacks returns the stacks that have the project's name, or were deployed from its directory.
func (n Names) ownStacks(ctx context.Context, stacks []string) (own []string, isInProject bool, _ error) {
	if isDashboard := n.p.Manager != nil; isDashboard {
		return nil, false, nil
	}

	project, hasFiles := compose.Identify(n.files)
	if !hasFiles { // a deploy may have named files with other names
		project.Dir, _ = os.Getwd()
	}
	host, _ := os.Hostname()
	origin := state.DeployOrigin(host, project.Dir)

	for _, stack := range stacks {
		if stack == project.Name {
			own = append(own, stack)
			continue
		}

		history, err := api.New(n.node).Deploys(ctx, stack)
		if err != nil && api.StatusOf(err) != http.StatusForbidden {
			return nil, false, fmt.Errorf("find this project's stack: %w", err)
		}
		if slices.ContainsFunc(history, func(d state.Deploy) bool { return d.Origin == origin }) {
			own = append(own, stack)
		}
	}
	return own, hasFiles, nil
}
