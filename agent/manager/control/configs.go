package control

import (
	"bytes"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

func toConfig(c *state.Config) swarm.Config {
	out := swarm.Config{ID: c.ID, Meta: c.Meta, Spec: c.Spec}
	out.Spec.Labels = validate.Labels(c.Spec.Labels)
	return out
}

func findConfig(v state.View, term string) (*state.Config, error) {
	if c := v.Config(term); c != nil {
		return c, nil
	}
	if c := v.ConfigByName(term); c != nil { // in any case, as in Docker
		return c, nil
	}
	return unique("config", term, byPrefix(v, state.KindConfig, term, all[*state.Config]))
}

// GetConfigs implements swarm.Backend.
func (b *Backend) GetConfigs(opts swarm.ConfigListOptions) ([]swarm.Config, error) {
	_, v, err := b.View()
	if err != nil {
		return nil, err
	}
	if err := checkFilters(opts.Filters, set("name", "id", "label")); err != nil {
		return nil, err
	}
	out := []swarm.Config{}
	for _, c := range v.Configs() {
		if matchContent(opts.Filters, c.ID, c.Spec.Annotations) {
			out = append(out, toConfig(c))
		}
	}
	return out, nil
}

// GetConfig implements swarm.Backend.
func (b *Backend) GetConfig(id string) (swarm.Config, error) {
	_, v, err := b.View()
	if err != nil {
		return swarm.Config{}, err
	}
	c, err := findConfig(v, id)
	if err != nil {
		return swarm.Config{}, err
	}
	return toConfig(c), nil
}

// CreateConfig implements swarm.Backend.
func (b *Backend) CreateConfig(spec swarm.ConfigSpec) (string, error) {
	if _, err := b.Manager(); err != nil {
		return "", err
	}
	spec.Templating = validate.Templating(spec.Templating)
	if err := validate.Config(spec); err != nil {
		return "", err
	}
	spec.Labels = validate.Labels(scope.WithStack(b.scope, spec.Name, spec.Labels))
	id := state.NewID()
	return id, b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if v.ConfigByName(spec.Name) != nil {
			return nil, apierr.Conflict("config %s already exists", spec.Name)
		}
		return []state.Op{{Action: state.Create, Object: &state.Config{ID: id, Spec: spec}}}, nil
	})
}

// UpdateConfig implements swarm.Backend.
func (b *Backend) UpdateConfig(id string, version uint64, spec swarm.ConfigSpec) error {
	return change(b, findConfig, id, func(v state.View, old *state.Config) ([]state.Op, error) {
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		changesData := spec.Data != nil && !bytes.Equal(spec.Data, old.Spec.Data)
		if spec.Name != old.Spec.Name || changesData {
			return nil, errOnlyLabels("config", old.Spec.Name)
		}
		c := old.Clone()
		c.Spec.Labels = validate.Labels(spec.Labels)
		return []state.Op{specUpdateOp(c)}, nil
	})
}

// RemoveConfig implements swarm.Backend.
func (b *Backend) RemoveConfig(id string) error {
	return change(b, findConfig, id, func(v state.View, c *state.Config) ([]state.Op, error) {
		if err := contentInUse(v, c); err != nil {
			return nil, err
		}
		return []state.Op{{Action: state.Delete, Object: c, Expected: c.Modified}}, nil
	})
}
