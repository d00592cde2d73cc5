package control

import (
	"crypto/subtle"
	"io"
	"reflect"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// The content of a secret goes into the store and to the nodes that need it. No response contains it.

func toSecret(s *state.Secret) swarm.Secret {
	out := swarm.Secret{ID: s.ID, Meta: s.Meta, Spec: s.Spec}
	out.Spec.Labels = validate.Labels(s.Spec.Labels)
	out.Spec.Data = nil
	return out
}

func findSecret(v state.View, term string) (*state.Secret, error) {
	if s := v.Secret(term); s != nil {
		return s, nil
	}
	if s := v.SecretByName(term); s != nil { // in any case, as in Docker
		return s, nil
	}
	return unique("secret", term, byPrefix(v, state.KindSecret, term, all[*state.Secret]))
}

// GetSecrets implements swarm.Backend.
func (b *Backend) GetSecrets(opts swarm.SecretListOptions) ([]swarm.Secret, error) {
	_, v, err := b.View()
	if err != nil {
		return nil, err
	}
	if err := checkFilters(opts.Filters, set("names", "name", "id", "label")); err != nil {
		return nil, err
	}
	out := []swarm.Secret{}
	for _, s := range v.Secrets() {
		if matchContent(opts.Filters, s.ID, s.Spec.Annotations) {
			out = append(out, toSecret(s))
		}
	}
	return out, nil
}

// GetSecret implements swarm.Backend.
func (b *Backend) GetSecret(id string) (swarm.Secret, error) {
	_, v, err := b.View()
	if err != nil {
		return swarm.Secret{}, err
	}
	s, err := findSecret(v, id)
	if err != nil {
		return swarm.Secret{}, err
	}
	return toSecret(s), nil
}

// CreateSecret implements swarm.Backend.
func (b *Backend) CreateSecret(spec swarm.SecretSpec) (string, error) {
	if _, err := b.Manager(); err != nil {
		return "", err
	}
	spec.Templating = validate.Templating(spec.Templating)
	if err := validate.Secret(spec); err != nil {
		return "", err
	}
	spec.Labels = validate.Labels(scope.WithStack(b.scope, spec.Name, spec.Labels))
	id := state.NewID()
	return id, b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if v.SecretByName(spec.Name) != nil {
			return nil, apierr.Conflict("secret %s already exists", spec.Name)
		}
		return []state.Op{{Action: state.Create, Object: &state.Secret{ID: id, Spec: spec}}}, nil
	})
}

// UpdateSecret implements swarm.Backend.
func (b *Backend) UpdateSecret(id string, version uint64, spec swarm.SecretSpec) error {
	return change(b, findSecret, id, func(v state.View, old *state.Secret) ([]state.Op, error) {
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		changesDriver := spec.Driver != nil && !reflect.DeepEqual(spec.Driver, old.Spec.Driver)
		changesData := spec.Data != nil && subtle.ConstantTimeCompare(spec.Data, old.Spec.Data) == 0
		if spec.Name != old.Spec.Name || changesDriver || changesData {
			return nil, errOnlyLabels("secret", old.Spec.Name)
		}
		s := old.Clone()
		s.Spec.Labels = validate.Labels(spec.Labels)
		return []state.Op{specUpdateOp(s)}, nil
	})
}

// RemoveSecret implements swarm.Backend.
func (b *Backend) RemoveSecret(id string) error {
	return change(b, findSecret, id, func(v state.View, s *state.Secret) ([]state.Op, error) {
		if err := contentInUse(v, s); err != nil {
			return nil, err
		}
		return []state.Op{{Action: state.Delete, Object: s, Expected: s.Modified}}, nil
	})
}

// compareSecret reports whether a secret has the content that the client sends, so that a deploy can be planned without
// changes. It reveals no more than UpdateSecret does. With the fingerprint of an off-site store, it compares that
// instead. A difference is then a conflict.
func (r request) compareSecret() (any, error) {
	isSwarmStore := r.view.Cluster() != nil && r.object != "" && r.object == r.view.Cluster().Backups.StoreID()
	if c := r.view.Cluster(); isSwarmStore && r.scope == nil {
		return compareSwarmStore(c.Backups, r.URL.Query().Get("store"))
	}
	secret, err := findSecret(r.view, r.object)
	if err != nil {
		return nil, err
	}
	if r.scope != nil && !r.scope.HasStack(secret.Spec.Labels[state.LabelStack]) {
		return nil, apierr.Forbidden("secret %s is not one of your stacks, so comparing it needs an admin", r.object)
	}
	if theirs := r.URL.Query().Get("store"); theirs != "" {
		own, err := snapshot.ParseOffSite(secret.Spec.Data)
		if err != nil || subtle.ConstantTimeCompare([]byte(theirs), []byte(own.Fingerprint())) != 1 {
			return nil, apierr.Conflict("secret %s describes another store, key or credentials", secret.Spec.Name)
		}
		return api.SecretComparison{Same: true}, nil
	}
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	return api.SecretComparison{Same: subtle.ConstantTimeCompare(data, secret.Spec.Data) == 1}, nil
}
