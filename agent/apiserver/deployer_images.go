package apiserver

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/filters"
	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/reason"
)

// deployerImageRules are the rules for builds and images. No request of a deployer reaches the node's engine as it is.
// Sessions of BuildKit, and pulling, pushing, saving, importing and removing images are for admins.
func deployerImageRules() map[string]deployerRule {
	return map[string]deployerRule{
		"POST /build": {
			params: deployerBuildParams + " buildid", serve: (*Server).recordingBuildForDeployer, streams: true,
		},
		"POST /auth": {serve: (*Server).checkDeployersLogin},

		"POST /images/load":                {params: "quiet", serve: (*Server).loadForDeployer, streams: true},
		"GET /images/json":                 {params: "all filters", serve: (*Server).listForDeployer},
		"GET /images/{name...}/json":       {serve: (*Server).inspectForDeployer},
		"POST /images/{name...}/tag":       {params: "repo tag", serve: (*Server).tagForDeployer},
		"GET /distribution/{name...}/json": {serve: (*Server).resolveForDeployer},
	}
}

func (s *Server) recordingBuildForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	if r.URL.Query().Has("buildid") && !slices.Equal(r.URL.Query()["buildid"], []string{api.BuildOfDeploy}) {
		return forAdmins(callerOf(r), "the parameter buildid")
	}
	return s.takingDeltas(s.recordingBuild(s.buildForDeployer))(ctx, w, r, vars)
}

// visibleNames returns those of an image's names that a deployer may see.
func visibleNames(scope *state.Scope, names []string) []string {
	return slices.DeleteFunc(append([]string{}, names...), func(name string) bool {
		return !scope.HasStack(imagename.StackOf(name)) && !imagename.IsShared(name)
	})
}

func noSuchImage(name string) error { return apierr.NotFound("No such image: %.300s", name) }

// listForDeployer lists the images of the deployer's stacks, and the shared ones.
func (s *Server) listForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string,
) error {
	f, err := filters.FromJSON(r.URL.Query().Get("filters"))
	if err != nil {
		return apierr.Invalid("read the filters: %w", err)
	}
	for _, name := range f.Keys() {
		if name != "reference" && name != "label" { // "before" and "since" would tell whether an image exists
			return forAdmins(callerOf(r), "the filter "+reason.Clip(name, 80))
		}
	}
	text, err := filters.ToJSON(f)
	if err != nil {
		return err
	}
	var all []dockerimage.Summary
	if err := s.engine.query(ctx, "", http.MethodGet, "/images/json", url.Values{"filters": {text}}, &all); err != nil {
		return err
	}
	visible := []dockerimage.Summary{}
	for _, i := range all {
		if tags := visibleNames(scopeOf(r), i.RepoTags); len(tags) > 0 {
			visible = append(visible, dockerimage.Summary{
				ID: i.ID, RepoTags: tags, RepoDigests: []string{}, Created: i.Created, Size: i.Size, Labels: i.Labels,
				SharedSize: -1, Containers: -1,
			})
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, visible)
}

// findImage inspects an image by a name as it appears in a service's spec, or by its full ID.
func (s *Server) findImage(ctx context.Context, name string) (i dockerimage.InspectResponse, _ error) {
	if _, err := reference.ParseAnyReference(name); err != nil {
		return i, noSuchImage(name)
	}
	found, use, err := imagecopy.Lookup(ctx, s.cfg.Engine, name)
	if err != nil {
		return i, err
	}
	if use == "" {
		return i, noSuchImage(name)
	}
	return s.cfg.Engine.ImageInspect(ctx, found.ID)
}

// findOwn is findImage for an image with a tag that wanted accepts. Any other image is reported as not found.
func (s *Server) findOwn(
	ctx context.Context, name string, wanted func(name string) bool,
) (dockerimage.InspectResponse, error) {
	if !wanted(name) && imagecopy.DigestOf(name) != name {
		return dockerimage.InspectResponse{}, noSuchImage(name)
	}
	i, err := s.findImage(ctx, name)
	if err == nil && !slices.ContainsFunc(i.RepoTags, wanted) {
		return dockerimage.InspectResponse{}, noSuchImage(name)
	}
	return i, err
}

// findVisible inspects an image that a deployer's stacks have, use or could use.
func (s *Server) findVisible(
	ctx context.Context, scope *state.Scope, name string,
) (dockerimage.InspectResponse, error) {
	if cluster, manager := s.cfg.Node.Cluster(); manager {
		used := control.ImagesOfStacks(cluster.Store().View(), scope.HasStack)
		if slices.Contains(used, name) {
			return s.findImage(ctx, name)
		}
		// A tag that a service has pinned to a digest means that image, even if this node has another with the tag.
		i := slices.IndexFunc(used, func(pinned string) bool { return strings.HasPrefix(pinned, name+"@") })
		if i >= 0 && !imagename.IsReserved(name) {
			return s.findImage(ctx, used[i])
		}
	}
	if shared, err := imagename.Shared(name); err == nil && imagecopy.DigestOf(name) == "" {
		name = shared
	}
	return s.findOwn(ctx, name, func(name string) bool { return len(visibleNames(scope, []string{name})) > 0 })
}

// inspectForDeployer describes an image without its other names, and without the engine's paths.
func (s *Server) inspectForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	i, err := s.findVisible(ctx, scopeOf(r), vars["name"])
	if cerrdefs.IsNotFound(err) {
		return noSuchImage(vars["name"])
	}
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, dockerimage.InspectResponse{
		ID: i.ID, RepoTags: visibleNames(scopeOf(r), i.RepoTags), RepoDigests: []string{}, Created: i.Created,
		Author: i.Author, Config: i.Config, Architecture: i.Architecture, Variant: i.Variant, Os: i.Os, Size: i.Size,
		RootFS: i.RootFS,
	})
}

// tagForDeployer gives an image of a stack another name in the same stack.
func (s *Server) tagForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	target := r.URL.Query().Get("repo")
	if tag := r.URL.Query().Get("tag"); tag != "" {
		target += ":" + tag
	}
	stack := imagename.StackOf(target)
	if !scopeOf(r).HasStack(stack) || imagecopy.DigestOf(target) != "" {
		return outsideOfStack(target)
	}
	source, err := s.findOwn(ctx, vars["name"], func(name string) bool { return imagename.StackOf(name) == stack })
	if err != nil {
		return err
	}
	if err := s.cfg.Engine.ImageTag(ctx, source.ID, target); err != nil {
		return err
	}
	s.noteTagged(ctx, state.ImageLoaded, target)
	w.WriteHeader(http.StatusCreated)
	return nil
}

// resolveForDeployer is inspectDistribution with the logins and the images that the deployer's stacks may use.
func (s *Server) resolveForDeployer(
	ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string,
) error {
	found, err := s.resolveInStacks(ctx, scopeOf(r).HasStack, vars["name"], r.Header.Get(registry.AuthHeader))
	if err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, found)
}

// resolveInStacks is resolveImage limited to the stacks that inScope accepts. A manager's image substitutes for the
// registry's only if it belongs to one of these stacks, or is shared. If name has a digest, the result has that digest.
func (s *Server) resolveInStacks(
	ctx context.Context, inScope func(stack string) bool, name, auth string,
) (none registry.DistributionInspect, _ error) {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return none, apierr.Invalid("%.300q is not the name of an image: %w", name, err)
	}
	if imagename.IsReserved(name) {
		if !inScope(imagename.StackOf(name)) && !imagename.IsShared(name) {
			return none, noSuchImage(name)
		}
		return s.describeByTag(ctx, name, imagecopy.DigestOf(name))
	}
	shared, sharedErr := s.describeShared(ctx, name)
	if sharedErr == nil && imagecopy.DigestOf(name) != "" {
		return shared, nil
	}
	timeout := registryTimeout
	if sharedErr == nil {
		timeout = registryShortTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var stored []string
	if cluster, manager := s.cfg.Node.Cluster(); manager && auth == "" {
		services := slices.DeleteFunc(slices.Clone(cluster.Store().View().Services()), func(s *state.Service) bool {
			return !inScope(s.Spec.Labels[state.LabelStack])
		})
		stored = loginsOf(services, name)
	}
	m, _ := s.cfg.Member()
	a := s.askWithLogins(ctx, m.AskRegistry, "", reference.FamiliarString(named), auth, stored)
	switch wanted := imagecopy.DigestOf(name); {
	case a.err == nil && wanted != "" && a.found.Descriptor.Digest.String() != wanted:
		return none, noSuchImage(name)
	case a.err == nil:
		s.origins.remember(name, a)
		return a.found, nil
	case sharedErr == nil:
		return unchecked(shared, a.err.Error()), nil
	case a.withheld:
		return none, apierr.Conflict("the registry has not said which image %s is: %v", name, a.err)
	}
	return none, a.err
}

// describeShared describes the image that an admin has shared under a name.
func (s *Server) describeShared(ctx context.Context, name string) (registry.DistributionInspect, error) {
	tag, _, _ := strings.Cut(name, "@")
	shared, err := imagename.Shared(tag)
	if err != nil {
		return registry.DistributionInspect{}, err
	}
	return s.describeByTag(ctx, shared, imagecopy.DigestOf(name))
}

// describeByTag describes the managers' image with name's tag. If wanted is set, the image must have that digest: nodes
// find an image by its digest alone.
func (s *Server) describeByTag(ctx context.Context, name, wanted string) (none registry.DistributionInspect, _ error) {
	m, _ := s.cfg.Member()
	if m.DescribeImage == nil {
		return none, noSuchImage(name)
	}
	tag, _, _ := strings.Cut(name, "@")
	found, err := m.DescribeImage(ctx, imagecopy.Name(tag))
	isOther := wanted != "" && found.Descriptor.Digest.String() != wanted
	if err != nil || isOther {
		return none, noSuchImage(name)
	}
	return found, nil
}
