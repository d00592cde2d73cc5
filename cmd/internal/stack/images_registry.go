package stack

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

// lookUp asks which image a name means, for a source other than fromBuild.
func (plan *stackPlan) lookUp(ctx context.Context, name string, source imageSource) (*service.Tag, error) {
	switch source {
	case fromSwarm:
		return service.LookUpInSwarm(ctx, plan.node, name), ctx.Err()
	case fromEarlierBuild:
		newest, _ := plan.o.newestBuild(ctx, plan.node, plan.stack.Name, name)
		return newest, ctx.Err()
	}
	return plan.o.askRegistry(ctx, plan.p, plan.node, plan.stack.Name, name)
}

// newestBuild returns the newest image with a name that was not built by another stack's deploy. otherStack is set if
// that stack has built a newer one.
func (o *Options) newestBuild(
	ctx context.Context, node *client.Client, stack, name string,
) (_ *service.Tag, otherStack string) {
	if o.deployer {
		if own, found, isThere := findInStack(ctx, node, stack, name); isThere {
			return service.SwarmsTag(own, found), ""
		}
		return service.LookUpInSwarm(ctx, node, name), ""
	}
	known, err := api.New(node).NewestBuild(ctx, stack, name)
	return service.KnownInSwarm(name, known, err), known.OtherStack
}

// askRegistry asks once for each image of a stack.
func (o *Options) askRegistry(
	ctx context.Context, p *command.Program, node *client.Client, stack, name string,
) (*service.Tag, error) {
	if tag := o.tags[name]; tag != nil {
		return tag, nil
	}
	if o.tags == nil {
		o.tags = map[string]*service.Tag{}
	}

	if o.deployer && isStacksBuild(ctx, node, stack, name) {
		o.tags[name] = &service.Tag{Name: name, Err: errdefs.ErrNotFound.WithMessage(api.BuiltInSwarm)}
		return o.tags[name], nil
	}

	auth, err := o.loginFor(name)
	if err != nil {
		return nil, err
	}
	o.tags[name] = service.LookUpTag(ctx, p, node, name, auth)
	return o.tags[name], ctx.Err()
}

// loginFor returns the credentials for an image's registry, if the user wants to send them.
func (o *Options) loginFor(name string) (string, error) {
	if !o.auth {
		return "", nil
	}
	if login, isKnown := o.logins[name]; isKnown {
		return login, nil
	}

	login, err := image.RegistryAuth(name) // it may run a credential helper
	if err != nil {
		return "", err
	}
	if o.logins == nil {
		o.logins = map[string]string{}
	}
	o.logins[name] = login
	return login, nil
}

// renewedAtOnce limits the requests of renewLogins to the connections that a deploy has.
const renewedAtOnce = 10

// renewLogins replaces the stored logins that have expired. With --with-registry-auth, it also sends the user's logins
// for unchanged services, as Docker does.
func (plan *stackPlan) renewLogins(ctx context.Context) error {
	var all errgroup.Group
	all.SetLimit(renewedAtOnce)
	for _, step := range plan.steps {
		have, there := plan.have.services[step.name]
		if step.kind != "service" || !there {
			continue
		}

		name := imageOfSpec(have.Spec)
		auth := plan.renewed[step.name]
		var err error
		if auth == "" && step.do == doKeep {
			auth, err = plan.o.loginFor(name)
		}
		all.Go(func() error {
			if auth != "" {
				err = api.New(plan.node).RenewLogin(ctx, have.ID, name, auth)
			}
			if err != nil {
				return fmt.Errorf("renew the login of service %s: %w", step.name, err)
			}
			return nil
		})
	}
	return all.Wait()
}
