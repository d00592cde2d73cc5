package stack

import (
	"context"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/image"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/stackimage"
)

// builds reports whether the deploy builds the image of a service, or would if it were not a dry run. s may be nil.
func (o *Options) builds(s *compose.Service) bool {
	if s == nil || o.leavesOut(s) {
		return false
	}
	return s.Build != nil && (o.build || o.unbuilt[s.Key])
}

// findUnbuilt returns the keys of the services that have a build section, and no image yet.
func findUnbuilt(ctx context.Context, node *client.Client, stack *compose.Stack, o *Options) (map[string]bool, error) {
	var candidates []*compose.Service
	for i, s := range stack.Services {
		canBeBuilt := s.Build != nil && !strings.Contains(s.Build.Tag, "@")
		if canBeBuilt && (s.Build.Alone || !o.Sealed) {
			candidates = append(candidates, &stack.Services[i])
		}
	}
	if len(candidates) == 0 {
		return nil, nil
	}
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(stack.Name), Status: true})
	if err != nil {
		return nil, err
	}
	deployed := map[string]swarm.Service{}
	for _, s := range services {
		deployed[s.Spec.Name] = s
	}
	unbuilt := map[string]bool{}
	for _, s := range candidates {
		switch {
		case hasImage(deployed[s.Spec.Name], s.Build.Tag):
			if hasLostImage(ctx, node, deployed[s.Spec.Name], o) {
				unbuilt[s.Key] = true
			}
		case s.Build.Alone: // whatever a registry has under the generated name is somebody else's
			unbuilt[s.Key] = true
		case o.deployer && hasBuildInStack(ctx, node, stack.Name, s.Build.Tag):
		default:
			missing, err := isNowhere(ctx, node, s.Build.Tag, o)
			if err != nil {
				return nil, fmt.Errorf("%sservice %s: %w", at(s), s.Key, err)
			}
			if missing {
				unbuilt[s.Key] = true
			}
		}
	}
	return unbuilt, nil
}

// hasImage reports whether a deployed service was given a tag, and got an image for it: a deploy has built or pinned
// one, or a task has found one on its node.
func hasImage(s swarm.Service, tag string) bool {
	if s.Spec.Labels[compose.LabelImage] != tag {
		return false
	}
	runs := command.ValueOf(s.Spec.TaskTemplate.ContainerSpec).Image
	return fullName(runs) != fullName(tag) || command.ValueOf(s.ServiceStatus).RunningTasks > 0
}

// hasLostImage reports whether a deployed service has no running task, and an image that was built for it and that no
// node has any more, as after a recovery.
func hasLostImage(ctx context.Context, node *client.Client, s swarm.Service, o *Options) bool {
	runs := command.ValueOf(s.Spec.TaskTemplate.ContainerSpec).Image
	mayBeAdmins := o.deployer && !stackimage.IsReserved(runs) // which a deployer cannot look for
	if command.ValueOf(s.ServiceStatus).RunningTasks > 0 || mayBeAdmins {
		return false
	}
	found, err := node.DistributionInspect(ctx, runs, "")
	if found.Descriptor.Annotations[ownapi.AnnotationOffSite] != "" {
		return true
	}
	if strings.Contains(runs, "@") { // it may be in a registry that does not answer
		return errdefs.IsNotFound(err)
	}
	return err != nil && !client.IsErrConnectionFailed(err)
}

func hasBuildInStack(ctx context.Context, node *client.Client, stack, tag string) bool {
	_, built, found := findInStack(ctx, node, stack, tag)
	return found && !service.IsLost(built)
}

// isNowhere reports whether neither a registry nor a manager offers an image. As with Compose, any failure to pull
// counts, because registries also deny access to names that they do not have. A conflict, which means that it is
// unclear which image the tag names, does not count.
func isNowhere(ctx context.Context, node *client.Client, tag string, o *Options) (_ bool, err error) {
	var auth string
	if o.auth {
		if auth, err = image.RegistryAuth(tag); err != nil {
			return false, err
		}
	}
	found, err := node.DistributionInspect(ctx, tag, auth)
	return service.IsLost(found) || (err != nil && !errdefs.IsConflict(err)), ctx.Err()
}
