package service

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// applySecretEnv removes and sets the environment variables whose values come from secrets. If the service does not use
// such a secret yet, it adds the secret.
func (o *serviceOptions) applySecretEnv(ctx context.Context, node nameFinder, spec *swarm.ServiceSpec) error {
	if o.secretEnv.Len()+o.remove.secretEnv.Len() == 0 {
		return nil
	}
	added, err := state.ParseSecretEnv(strings.Join(o.secretEnv.GetSlice(), ","))
	if err != nil {
		return err
	}
	all, err := state.ParseSecretEnv(state.TaskSpecOf(spec).ContainerSpec.Labels[state.LabelSecretEnv])
	if err != nil {
		return fmt.Errorf("label %s: %w", state.LabelSecretEnv, err)
	}
	for _, name := range o.remove.secretEnv.GetSlice() {
		delete(all, name)
	}
	c := spec.TaskTemplate.ContainerSpec
	for _, name := range slices.Sorted(maps.Keys(added)) {
		r := state.FindSecret(c.Secrets, added[name])
		if r == nil {
			r = &swarm.SecretReference{
				SecretName: added[name],
				File:       &swarm.SecretReferenceFileTarget{Name: added[name], UID: "0", GID: "0", Mode: 0o444},
			}
			if _, err := secretReferences(ctx, node, []*swarm.SecretReference{r}); err != nil {
				return fmt.Errorf("variable %s: %w", name, err)
			}
			c.Secrets = append(c.Secrets, r)
		}
		all[name] = r.File.Name // the file's name stays the same when the secret is replaced
	}
	delete(spec.Labels, state.LabelSecretEnv)
	delete(c.Labels, state.LabelSecretEnv)
	if len(all) > 0 {
		if c.Labels == nil {
			c.Labels = map[string]string{}
		}
		c.Labels[state.LabelSecretEnv] = state.FormatSecretEnv(all)
	}
	return nil
}
