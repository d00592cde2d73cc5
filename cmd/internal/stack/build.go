package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// checkBuilds finds out which images the deploy builds, and notes that in o. It returns all problems of those builds,
// each with its place in the files. It builds and changes nothing, and contacts no Git server.
func checkBuilds(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options) error {
	if o.build && o.noBuild {
		return errors.New("--build and --no-build contradict each other: leave out one")
	}

	o.deployer = image.DeployerScope(ctx, node) != nil
	refused := chooseBuilds(ctx, p, node, stack, o)
	if !slices.ContainsFunc(neededBuilders(stack, o), o.builds) {
		return refused
	}
	engine, err := node.Info(ctx)
	if err != nil {
		return err
	}
	services, err := buildOrder(stack, o)
	problems := []error{refused, err}
	for _, s := range services {
		_, err := newBuild(stack, s, o, engine)
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			for _, err := range joined.Unwrap() {
				problems = append(problems, buildError(s, err))
			}
		} else if err != nil {
			problems = append(problems, buildError(s, err))
		}
		if err != nil && !o.build {
			problems = append(problems, o.waysAroundBuild(ctx, node, stack.Name, s))
		}
	}
	return errors.Join(problems...)
}

// waysAroundBuild returns an error that says how a service can do without its build, or nil.
func (o *Options) waysAroundBuild(ctx context.Context, node *client.Client, stack string, s *compose.Service) error {
	var ways []error
	name := s.Build.Tag
	if tag := o.tags[name]; tag != nil && tag.Err != nil && !service.IsOfficial(name) {
		ways = append(ways, fmt.Errorf("service %s is built because no registry offers %s (%s): for a private image, "+
			"run `meshswarm login` and add --with-registry-auth", s.Key, name, tag.Why()))
	}

	newest, _ := o.newestBuild(ctx, node, stack, name)
	if newest.Err == nil || o.byService[s.Key].deployed != "" {
		ways = append(ways, fmt.Errorf("to deploy service %s without a new build, add --no-build", s.Key))
	}
	return errors.Join(ways...)
}

// newBuild prepares the build of a service. A deployer's image gets its names in the stack.
func newBuild(stack *compose.Stack, s *compose.Service, o *Options, engine system.Info) (*image.Build, error) {
	named, err := namedBuild(stack, s, o)
	if err != nil {
		return nil, err
	}
	if o.deployer {
		engine = image.DeployersEngine(engine)
	}
	return image.NewBuild(named, engine)
}

// namedBuild returns a service's build with the names that its images have on the node.
func namedBuild(stack *compose.Stack, s *compose.Service, o *Options) (*compose.Build, error) {
	b := resolveContexts(stack, s, o)
	if !o.deployer {
		return b, nil
	}
	return image.InStack(b, stack.Name)
}

func buildError(s *compose.Service, err error) error {
	return fmt.Errorf("%sservice %s: build %s: %w", s.BuildAt, s.Key, s.Build.Tag, err)
}

// buildImages builds the images that checkBuilds has chosen. A dry run lists them, and names the others.
func buildImages(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options) error {
	var kept []string
	var needed bool
	for _, s := range neededBuilders(stack, o) {
		switch {
		case !o.builds(s):
			kept = append(kept, s.Key)
		case o.DryRun:
			fmt.Fprintf(p.Out, "%-6s  %-7s  %s: for service %s, from %s\n", "build", "image", s.Build.Tag, s.Key,
				image.WithoutLogins(s.Build.Context))
		default:
			needed = true
		}
	}
	if len(kept) > 0 && o.DryRun && !o.noBuild {
		fmt.Fprintf(p.Err, "note: %s an image to build, and it is used as it is: --build builds it first\n",
			servicesHave(kept))
	}
	if !needed {
		return nil
	}
	return buildAll(ctx, p, node, stack, o)
}

// servicesHave begins a sentence about services.
func servicesHave(services []string) string {
	if len(services) == 1 {
		return "service " + services[0] + " has"
	}
	return "services " + strings.Join(services, ", ") + " have"
}

// shareBuilds gives the images that were built to the other services that name them.
func shareBuilds(stack *compose.Stack, o *Options) {
	for i := range stack.Services {
		s := &stack.Services[i]
		if from := builderOf(stack, s); o.builds(from) {
			task, built := &s.Spec.TaskTemplate, from.Spec.TaskTemplate
			task.ContainerSpec.Image = built.ContainerSpec.Image
			task.Placement.Platforms = built.Placement.Platforms
		}
	}
}

// fullName returns an image's name with its registry and tag, so that two spellings are equal.
func fullName(name string) string {
	if named, err := reference.ParseDockerRef(name); err == nil {
		return named.String()
	}
	return name
}

// buildOrder returns the services that the deploy builds, each after those whose images are its contexts. The error
// names each context for which that is impossible.
func buildOrder(stack *compose.Stack, o *Options) (order []*compose.Service, err error) {
	begun := map[*compose.Service]bool{}
	var visit func(s *compose.Service)
	visit = func(s *compose.Service) {
		if s == nil || s.Build == nil || begun[s] {
			return
		}
		begun[s] = true
		for _, from := range slices.Sorted(maps.Values(s.Build.Contexts)) {
			if key, ok := strings.CutPrefix(from, compose.ServiceContext); ok {
				visit(stack.ContextService(key))
				if !slices.Contains(order, stack.ContextService(key)) {
					err = errors.Join(err, fmt.Errorf("%sservice %s: build.additional_contexts: %s is not a service "+
						"that can be built before this one: name another, or write docker-image://NAME", s.BuildAt,
						s.Key, key))
				}
			}
		}
		order = append(order, s)
	}
	for _, s := range neededBuilders(stack, o) {
		if o.builds(s) {
			visit(s)
		}
	}
	return slices.DeleteFunc(order, func(s *compose.Service) bool { return !o.builds(s) }), err
}

// resolveContexts returns a copy of a service's build, in which contexts name images instead of services. It leaves out
// the services without a build, which buildOrder reports.
func resolveContexts(stack *compose.Stack, s *compose.Service, o *Options) *compose.Build {
	b := *s.Build
	b.Contexts = map[string]string{}
	for name, from := range s.Build.Contexts {
		if key, ok := strings.CutPrefix(from, compose.ServiceContext); !ok {
			b.Contexts[name] = from
		} else if base := stack.ContextService(key); base != nil && base.Build != nil {
			b.Contexts[name] = compose.ImageContext + o.exactImage(base)
		}
	}
	return &b
}

// exactImage returns a name for a service's image that no other deploy can move, or its tag until one is known.
func (o *Options) exactImage(s *compose.Service) string {
	name := s.Build.Tag
	if built := pointer.Value(o.byService[s.Key]).built; built != "" {
		return built
	}
	if tag := o.tags[name]; tag != nil && tag.IsConfirmed() {
		return name + "@" + tag.Found.Descriptor.Digest.String()
	}
	return name
}
