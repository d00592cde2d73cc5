package service

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
)

// secretReferences looks up the IDs of secrets.
func secretReferences(ctx context.Context, node nameFinder,
	wanted []*swarm.SecretReference) ([]*swarm.SecretReference, error) {
	if len(wanted) == 0 {
		return nil, nil
	}
	names := filters.NewArgs()
	for _, r := range wanted {
		names.Add("name", r.SecretName)
	}
	found, err := node.SecretList(ctx, swarm.SecretListOptions{Filters: names})
	if err != nil {
		return nil, err
	}
	for _, r := range wanted {
		i := slices.IndexFunc(found, func(s swarm.Secret) bool { return s.Spec.Name == r.SecretName })
		if i < 0 {
			return nil, fmt.Errorf("secret not found: %s", r.SecretName)
		}
		r.SecretID = found[i].ID
	}
	return wanted, nil
}

// configReferences looks up the IDs of configs.
func configReferences(ctx context.Context, node nameFinder,
	wanted []*swarm.ConfigReference) ([]*swarm.ConfigReference, error) {
	if len(wanted) == 0 {
		return nil, nil
	}
	names := filters.NewArgs()
	for _, r := range wanted {
		names.Add("name", r.ConfigName)
	}
	found, err := node.ConfigList(ctx, swarm.ConfigListOptions{Filters: names})
	if err != nil {
		return nil, err
	}
	for _, r := range wanted {
		i := slices.IndexFunc(found, func(c swarm.Config) bool { return c.Spec.Name == r.ConfigName })
		if i < 0 {
			return nil, fmt.Errorf("config not found: %s", r.ConfigName)
		}
		r.ConfigID = found[i].ID
	}
	return wanted, nil
}

// applyContent removes secrets and configs by name, and adds others.
func (c *specChange) applyContent(ctx context.Context) error {
	spec, rm := c.spec.TaskTemplate.ContainerSpec, &c.o.remove
	if c.any("secret-add", "secret-rm") {
		add, err := secretReferences(ctx, c.node, c.o.secrets.Value())
		if err != nil {
			return err
		}
		spec.Secrets = slices.DeleteFunc(slices.Clone(spec.Secrets), func(r *swarm.SecretReference) bool {
			return slices.Contains(rm.secrets.GetSlice(), r.SecretName)
		})
		spec.Secrets = append(spec.Secrets, add...)
	}
	if c.any("config-add", "config-rm") {
		add, err := configReferences(ctx, c.node, c.o.configs.Value())
		if err != nil {
			return err
		}
		spec.Configs = slices.DeleteFunc(slices.Clone(spec.Configs), func(r *swarm.ConfigReference) bool {
			return slices.Contains(rm.configs.GetSlice(), r.ConfigName)
		})
		spec.Configs = append(spec.Configs, add...)
	}
	return nil
}
