package stack

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// imageSource is where a deploy gets an image from.
type imageSource int

const (
	// fromRegistry: the registry's image, or a manager's if no registry has the tag.
	fromRegistry imageSource = iota
	// fromBuild: the deploy builds it, or would if it were not a dry run.
	fromBuild
	// fromSwarm: the image that got the tag last on a manager. No registry is asked.
	fromSwarm
	// fromEarlierBuild: like fromSwarm, but never what only another stack's deploy has built.
	fromEarlierBuild
)

// buildable is an image with a build section. It is known even if the deploy leaves out the service with that section.
type buildable struct {
	source imageSource
	// deployed is the image of that service before the deploy, and built the name of the build, once it has run.
	deployed, built string
}

// imageChoices has what a deploy has found out about its images.
type imageChoices struct {
	// byService has the buildable images by the key of their service, and byName by the full form of each name.
	byService, byName map[string]*buildable
	// tags caches the answers of registries.
	tags map[string]*service.Tag
	// logins caches the results of loginFor.
	logins map[string]string
}

func (c *imageChoices) addBuildable(s *compose.Service, source imageSource, deployed string) {
	if c.byService == nil {
		c.byService = map[string]*buildable{}
		c.byName = map[string]*buildable{}
	}

	b := &buildable{source: source, deployed: deployed}
	c.byService[s.Key] = b
	for _, name := range append([]string{s.Build.Tag}, s.Build.Tags...) {
		c.byName[fullName(name)] = b
	}
}

// sourceOf returns where the image of a service comes from. The build section may be another service's.
func (c *imageChoices) sourceOf(s *compose.Service) imageSource {
	b := c.byService[s.Key]
	if b == nil {
		b = c.byName[fullName(s.Spec.Labels[compose.LabelImage])]
	}

	source := pointer.Value(b).source
	if source == fromRegistry && s.PullPolicy == compose.PullNever {
		return fromSwarm
	}
	return source
}

// builds reports whether the deploy runs the build section of a service, or would if it were not a dry run. s may be
// nil.
func (c *imageChoices) builds(s *compose.Service) bool {
	return s != nil && pointer.Value(c.byService[s.Key]).source == fromBuild
}

// neededBuilders returns the services with a build section whose images the chosen services need: for their tasks,
// their hooks, or the builds that have been chosen so far.
func neededBuilders(stack *compose.Stack, o *Options) (builders []*compose.Service) {
	needed := map[*compose.Service]bool{}
	var visit func(s *compose.Service)
	visit = func(s *compose.Service) {
		if s == nil || s.Build == nil || needed[s] {
			return
		}
		needed[s] = true
		if !o.builds(s) {
			return
		}
		for from := range maps.Values(s.Build.Contexts) {
			if key, ok := strings.CutPrefix(from, compose.ServiceContext); ok {
				visit(stack.ContextService(key))
			}
		}
	}

	for i := range stack.Services {
		if s := &stack.Services[i]; !o.leavesOut(s) {
			visit(builderOf(stack, s))
			for _, h := range state.PreStartHooks(&s.Spec) {
				visit(builderOfName(stack, h.Image))
			}
		}
	}

	for _, services := range [][]compose.Service{stack.InactiveBases, stack.Services} {
		for i := range services {
			if s := &services[i]; needed[s] {
				builders = append(builders, s)
			}
		}
	}
	return builders
}

// builderOf returns the service that builds the image of s, which may be s itself, or nil.
func builderOf(stack *compose.Stack, s *compose.Service) *compose.Service {
	if s.Build != nil {
		return s
	}
	return builderOfName(stack, s.Spec.Labels[compose.LabelImage])
}

// builderOfName returns the service that builds an image, or nil. If several build it, it returns the last, because
// that build ends up with the name.
func builderOfName(stack *compose.Stack, name string) *compose.Service {
	namesImage := func(tag string) bool { return fullName(tag) == fullName(name) }
	for i, s := range slices.Backward(stack.Services) {
		if s.Build == nil {
			continue
		}
		if namesImage(s.Build.Tag) || slices.ContainsFunc(s.Build.Tags, namesImage) {
			return &stack.Services[i]
		}
	}
	return nil
}

func imageOfSpec(spec swarm.ServiceSpec) string {
	return pointer.Value(spec.TaskTemplate.ContainerSpec).Image
}

// runsBuild reports whether a service has an image that a deploy has built.
func runsBuild(spec swarm.ServiceSpec) bool {
	return isBuildOf(imageOfSpec(spec), spec.Labels[compose.LabelImage])
}

// isBuildOf reports whether name is one that a deploy gives its builds of a tag.
func isBuildOf(name, tag string) bool {
	if stack := imagename.StackOf(name); stack != "" {
		tag, _ = imagename.In(stack, tag) // Unique refuses the empty result of an error
	}
	unique, err := imagename.Unique(tag, "sha256:"+imagename.ShortID(name))
	return err == nil && unique == name
}

// isImage reports whether the name of a build stands for the image with a digest, which is its ID or a registry's.
func isImage(ctx context.Context, node *client.Client, name, digest string) bool {
	if imagename.IsUnique(name, digest) {
		return true
	}
	known := service.LookUpInSwarm(ctx, node, name)
	return known.Err == nil && known.Found.Descriptor.Digest.String() == digest
}
