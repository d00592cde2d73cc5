package control

import (
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// renewLogin replaces a service's registry login. It also replaces the login that a rollback would use, if the previous
// spec has an image of the same repository.
func (r request) renewLogin() (any, error) {
	auth, err := validate.RegistryAuth(r.Header.Get(registry.AuthHeader))
	if err != nil || auth == "" {
		return nil, err
	}
	image, err := reference.ParseNormalizedNamed(r.URL.Query().Get(api.ParamImage))
	if err != nil {
		return nil, apierr.Invalid("the image of the login: %w", err)
	}
	uses := func(s *swarm.ServiceSpec) bool {
		if s == nil || s.TaskTemplate.ContainerSpec == nil {
			return false
		}
		own, err := reference.ParseNormalizedNamed(s.TaskTemplate.ContainerSpec.Image)
		return err == nil && own.Name() == image.Name()
	}
	return nil, change(r.Backend, FindService, r.object, func(_ state.View, old *state.Service) ([]state.Op, error) {
		if !uses(&old.Spec) { // it has changed meanwhile, and another registry must not get the login
			return nil, apierr.Conflict("service %s does not run %s", old.Spec.Name, image.Name())
		}
		s := old.Clone()
		s.RegistryAuth = auth
		if uses(s.PreviousSpec) {
			s.PreviousRegistryAuth = auth
		}
		return []state.Op{updateOp(s)}, nil
	})
}
