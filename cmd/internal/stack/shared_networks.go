package stack

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// omitSharedAliases takes from a deployer's services their short names in the networks that an admin has shared. The
// managers refuse those names, because they could take the traffic of another stack's service.
func omitSharedAliases(ctx context.Context, p *command.Program, node *client.Client, o *Options) error {
	isExternal := func(n compose.Network) bool { return n.External }
	if !o.deployer || !slices.ContainsFunc(o.files.Networks, isExternal) {
		return nil
	}
	visible, err := node.NetworkList(ctx, network.ListOptions{})
	if err != nil {
		return err
	}
	deployed, err := node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(o.files.Name)})
	if err != nil {
		return err
	}
	for _, n := range visible {
		for _, s := range omitAliasesIn(n, o.files.Stack, deployed) {
			o.dryRunNote(p, "%sservice %s: its name in the shared network %s is %s", at(s), s.Key, n.Name, s.Spec.Name)
		}
	}
	return nil
}

// omitAliasesIn removes the short names of a stack's services in one network, and returns the changed services. It
// leaves a name that an admin has given the stack, and one that the stack needs: without that, a service could reach
// another stack's service of the same name.
func omitAliasesIn(n network.Summary, stack *compose.Stack, deployed []swarm.Service) (changed []*compose.Service) {
	// A stack keeps a network that is no longer shared for as long as it uses it.
	isKept := slices.ContainsFunc(deployed, func(have swarm.Service) bool {
		return attachmentTo(&have.Spec, n.ID) != nil
	})
	isShared := isKept || api.SharedWith(n.Labels).HasStack(stack.Name)
	if n.Labels[compose.LabelStack] == stack.Name || !isShared {
		return nil
	}
	for i := range stack.Services {
		s := &stack.Services[i]
		a := attachmentTo(&s.Spec, n.Name)
		if a == nil || !slices.Contains(a.Aliases, s.Key) {
			continue
		}
		isGiven := slices.ContainsFunc(deployed, func(have swarm.Service) bool {
			return slices.Contains(pointer.Value(attachmentTo(&have.Spec, n.ID)).Aliases, s.Key)
		})
		isNeeded := slices.ContainsFunc(stack.Services, func(other compose.Service) bool {
			return other.Key != s.Key && attachmentTo(&other.Spec, n.Name) != nil && !meetInOwnNetwork(stack, s, &other)
		})
		if !isGiven && !isNeeded {
			a.Aliases = slices.DeleteFunc(a.Aliases, func(alias string) bool { return alias == s.Key })
			changed = append(changed, s)
		}
	}
	return changed
}

func meetInOwnNetwork(stack *compose.Stack, a, b *compose.Service) bool {
	return slices.ContainsFunc(stack.Networks, func(n compose.Network) bool {
		return !n.External && attachmentTo(&a.Spec, n.Name) != nil && attachmentTo(&b.Spec, n.Name) != nil
	})
}

// attachmentTo returns a service's entry for a network, or nil.
func attachmentTo(s *swarm.ServiceSpec, target string) *swarm.NetworkAttachmentConfig {
	for i, a := range s.TaskTemplate.Networks {
		if a.Target == target {
			return &s.TaskTemplate.Networks[i]
		}
	}
	return nil
}
