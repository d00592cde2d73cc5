package apiserver

import (
	"context"
	"net/http"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// knownTag answers api.RouteKnownTag.
func (s *Server) knownTag(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	name := r.URL.Query().Get(api.ParamImage)
	if _, err := reference.ParseNormalizedNamed(name); err != nil {
		return apierr.Invalid("%.300q is not the name of an image: %w", name, err)
	}
	v, manager := s.imageRecords()
	if !manager {
		return apierr.Unavailable("this node is not a swarm manager: run the command on one")
	}

	var known api.KnownTag
	scope := scopeOf(r)
	if found, err := s.describeInSwarm(ctx, v, scope, name); err == nil {
		known.Image = &found
	}
	if stack := r.URL.Query().Get(api.ParamBuiltFor); stack != "" && scope == nil {
		known = s.newestBuild(ctx, v, stack, imagecopy.Name(name), known.Image)
	}
	for _, service := range v.Services() {
		isVisible := scope == nil || scope.HasStack(service.Spec.Labels[state.LabelStack])
		if isVisible && len(loginsOf([]*state.Service{service}, name)) > 0 {
			known.WithLogin = append(known.WithLogin, service.Spec.Name)
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, known)
}

// describeInSwarm describes the managers' image with a name, unless it is older than the one that a service runs under
// that name. scope is nil for an admin.
func (s *Server) describeInSwarm(
	ctx context.Context, v state.View, scope *state.Scope, name string,
) (none registry.DistributionInspect, _ error) {
	m, _ := s.cfg.Member()
	switch {
	case m.DescribeImage == nil:
		return none, noSuchImage(name)
	case scope != nil && imagename.IsReserved(name):
		return s.resolveInStacks(ctx, scope.HasStack, name, "")
	case scope != nil:
		return s.describeShared(ctx, name)
	}

	found, err := m.DescribeImage(ctx, name)
	if err != nil {
		return none, err
	}
	const withheld = false
	if imagecopy.DigestOf(name) == "" && !standsIn(ctx, m, v, name, &found.Descriptor, withheld) {
		return none, noSuchImage(name)
	}
	return found, nil
}
