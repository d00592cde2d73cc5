package stack

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/secret"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// stackState is the part of the swarm's state that concerns a stack.
type stackState struct {
	at       time.Time                  // when it was read
	services map[string]swarm.Service   // the stack's, by name
	networks map[string]network.Summary // all of the swarm, by name
	names    map[string]string          // names of networks by ID
	secrets  []swarm.Secret             // all of the swarm, without data
	configs  []swarm.Secret             // all of the swarm
	all      []swarm.Service            // all of the swarm
	stopped  map[string]bool            // the stack's services that have not started since its stop, by name
	reasons  map[string]reason.Table    // for the update messages of its services, by name
}

func swarmNetworks() network.ListOptions {
	return network.ListOptions{Filters: filters.NewArgs(filters.Arg("scope", "swarm"))}
}

func readStack(ctx context.Context, node *client.Client, name string) (*stackState, error) {
	s := &stackState{
		at:       time.Now(),
		services: map[string]swarm.Service{},
		networks: map[string]network.Summary{},
		names:    map[string]string{},
		stopped:  map[string]bool{},
		reasons:  map[string]reason.Table{},
	}
	services, err := node.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return nil, err
	}
	s.all = services
	for _, one := range services {
		if one.Spec.Labels[compose.LabelStack] == name {
			if one.Spec.Labels[state.LabelStackState] != "" {
				s.stopped[one.Spec.Name] = true
				delete(one.Spec.Labels, state.LabelStackState) // it is no part of the spec
			}
			s.reasons[one.Spec.Name] = reason.Table(one.Spec.Labels[reason.Label])
			delete(one.Spec.Labels, reason.Label)
			s.services[one.Spec.Name] = one
		}
	}
	networks, err := node.NetworkList(ctx, swarmNetworks())
	if err != nil {
		return nil, err
	}
	for _, n := range networks {
		s.networks[n.Name] = n
		s.names[n.ID] = n.Name
	}
	for _, k := range stackContents {
		list, err := k.List(ctx, node, filters.NewArgs())
		if err != nil {
			return nil, err
		}
		*k.listIn(s) = list
	}
	return s, nil
}

// used returns the IDs of the secrets and configs that services will use after the plan, or would use again after a
// rollback. step is what the plan does with a service: doUpdate, doRemove or doKeep.
func (s *stackState) used(step func(service string) string) map[string]bool {
	out := map[string]bool{}
	use := func(spec *swarm.ServiceSpec) {
		if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
			return
		}
		for _, r := range spec.TaskTemplate.ContainerSpec.Secrets {
			out[r.SecretID] = true
		}
		for _, r := range spec.TaskTemplate.ContainerSpec.Configs {
			out[r.ConfigID] = true
		}
		for _, name := range state.SecretNames(spec) {
			if have, err := named(s.secrets, name); err == nil {
				out[have.ID] = true
			}
		}
	}
	for _, one := range s.all {
		switch step(one.Spec.Name) {
		case doRemove:
		case doUpdate:
			use(&one.Spec) // for a rollback
		default:
			use(&one.Spec)
			use(one.PreviousSpec)
		}
	}
	return out
}

// stackContent lets a deploy treat secrets and configs alike. It extends secret.Kind by the operations that differ
// between them.
type stackContent struct {
	*secret.Kind
	listIn func(*stackState) *[]swarm.Secret
	update func(context.Context, *client.Client, swarm.Secret, swarm.SecretSpec) error
	// same reports whether an existing secret or config has this data.
	same func(ctx context.Context, node *client.Client, have swarm.Secret, data []byte) (bool, error)
}

var stackSecrets = stackContent{
	Kind:   &secret.Secrets,
	listIn: func(s *stackState) *[]swarm.Secret { return &s.secrets },
	update: func(ctx context.Context, node *client.Client, have swarm.Secret, spec swarm.SecretSpec) error {
		return node.SecretUpdate(ctx, have.ID, have.Version, spec)
	},
	// Secrets cannot be read, so the node compares them.
	same: func(ctx context.Context, node *client.Client, have swarm.Secret, data []byte) (bool, error) {
		return api.New(node).CompareSecret(ctx, have.ID, data)
	},
}

var stackConfigs = stackContent{
	Kind:   &secret.Configs,
	listIn: func(s *stackState) *[]swarm.Secret { return &s.configs },
	update: func(ctx context.Context, node *client.Client, have swarm.Secret, spec swarm.SecretSpec) error {
		return node.ConfigUpdate(ctx, have.ID, have.Version, secret.ConfigSpec(spec))
	},
	same: func(_ context.Context, _ *client.Client, have swarm.Secret, data []byte) (bool, error) {
		return bytes.Equal(have.Spec.Data, data), nil
	},
}

// stackContents has both, in Docker's order.
var stackContents = []*stackContent{&stackSecrets, &stackConfigs}

// baseName is the name of a secret or config in the files, whichever version it is.
func baseName(c swarm.Secret) string {
	return cmp.Or(c.Spec.Labels[state.LabelVersionOf], c.Spec.Name)
}

// versions returns the versions of a name, the newest first.
func versions(list []swarm.Secret, base string) []swarm.Secret {
	var out []swarm.Secret
	for _, c := range list {
		if baseName(c) == base {
			out = append(out, c)
		}
	}
	slices.SortStableFunc(out, func(a, b swarm.Secret) int { return b.CreatedAt.Compare(a.CreatedAt) })
	return out
}

func named(list []swarm.Secret, name string) (swarm.Secret, error) {
	for _, c := range list {
		if c.Spec.Name == name {
			return c, nil
		}
	}
	return swarm.Secret{}, fmt.Errorf("there is none with this name")
}

// sortedServices are the stack's services, by name.
func (s *stackState) sortedServices() []swarm.Service {
	return slices.SortedFunc(maps.Values(s.services),
		func(a, b swarm.Service) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
}
