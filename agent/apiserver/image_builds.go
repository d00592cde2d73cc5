package apiserver

import (
	"context"
	"net/http"
	"slices"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// The routes that give a build the same result on every manager.

// maxBuildInputs limits api.Build.Inputs, in bytes.
const maxBuildInputs = 128

// readBuild reads and checks the api.Build of a request. For a deployer, it replaces each base by the names that its
// builder looks for.
func readBuild(r *http.Request) (b api.Build, _ error) {
	if err := httputils.ReadJSON(r, &b); err != nil {
		return b, err
	}
	if max(len(b.Tags), len(b.Bases)) > api.MaxBuildNames || len(b.Inputs) > maxBuildInputs {
		return b, apierr.Invalid("a build may have %d tags and as many base images", api.MaxBuildNames)
	}
	if b.Stack != "" && !api.IsStackName(b.Stack) {
		return b, apierr.Invalid("%.100q is not the name of a stack", b.Stack)
	}
	for _, name := range slices.Concat(b.Tags, b.Bases) {
		if _, err := reference.ParseNormalizedNamed(name); err != nil || imagecopy.DigestOf(name) != "" {
			return b, apierr.Invalid("%.300q is not the tag of an image", name)
		}
	}
	scope := scopeOf(r)
	if scope == nil {
		return b, nil
	}
	if !scope.HasStack(b.Stack) {
		return b, forAdmins(callerOf(r), "stack "+b.Stack)
	}
	for _, tag := range b.Tags {
		if imagename.StackOf(tag) != b.Stack {
			return b, outsideOfStack(tag)
		}
	}
	var bases []string
	for _, name := range b.Bases {
		if own, err := imagename.In(b.Stack, name); err == nil {
			bases = append(bases, own)
		}
		if shared, err := imagename.Shared(name); err == nil {
			bases = append(bases, shared)
		}
	}
	b.Bases = bases
	return b, nil
}

// readDeployBuild is readBuild for a build of a deploy.
func readDeployBuild(r *http.Request) (api.Build, error) {
	b, err := readBuild(r)
	if err == nil && (b.Stack == "" || len(b.Tags) == 0) {
		return b, apierr.Invalid("the build of a deploy needs a stack and a tag")
	}
	return b, err
}

// provideBases answers api.RouteBaseImages.
func (s *Server) provideBases(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	b, err := readBuild(r)
	if err != nil {
		return err
	}
	var copies errgroup.Group
	m, _ := s.cfg.Member()
	if _, manager := s.cfg.Node.Cluster(); manager && m.ProvideImage != nil {
		for _, tag := range b.Bases {
			copies.Go(func() error { return m.ProvideImage(ctx, tag) })
		}
	}
	if err := copies.Wait(); err != nil {
		return apierr.Unavailable("%w", err)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// describeAll returns the swarm's images with some names, without those that no node has.
func (s *Server) describeAll(ctx context.Context, names []string) []registry.DistributionInspect {
	m, _ := s.cfg.Member()
	if m.DescribeImage == nil {
		return nil
	}
	found := make([]registry.DistributionInspect, len(names))
	var asking errgroup.Group
	for i, name := range names {
		asking.Go(func() error {
			found[i], _ = m.DescribeImage(ctx, name) // it stays empty
			return nil
		})
	}
	_ = asking.Wait() // they return no errors
	return slices.DeleteFunc(found, func(d registry.DistributionInspect) bool {
		return d.Descriptor.Digest == "" || d.Descriptor.Annotations[api.AnnotationOffSite] != ""
	})
}

// planBuild answers api.RoutePlanBuild.
func (s *Server) planBuild(ctx context.Context, w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	b, err := readDeployBuild(r)
	if err != nil {
		return err
	}
	v, _ := s.imageRecords()
	self := s.cfg.Node.Status().NodeID
	plan := api.BuildPlan{At: s.cfg.Now()}
	if n := v.Node(lastBuilder(v, b.Stack)); n != nil && n.ID != self && n.Status.State == swarm.NodeStateReady {
		plan.NodeID = n.ID
	}
	// No cache is needed for that, so an unchanged build gives the same image even after a cleanup.
	if name, same := sameBuild(v, b); same != nil {
		isLeft := len(s.describeAll(ctx, []string{name})) > 0
		if isLeft && hasBases(same.Builds[name], s.describeAll(ctx, b.Bases)) {
			plan.Same = same.ID
		}
	}
	return httputils.WriteJSON(w, http.StatusOK, plan)
}

// lastBuilder returns the ID of the manager that has last built for a stack, or "".
func lastBuilder(v state.View, stack string) string {
	var last state.ImageBuild
	for _, i := range v.Images() {
		for _, build := range i.Builds {
			if build.Stack == stack && build.At.After(last.At) {
				last = build
			}
		}
	}
	return last.NodeID
}

// sameBuild returns the latest image that was built with the tag and inputs of b, and its name in services.
func sameBuild(v state.View, b api.Build) (name string, same *state.Image) {
	for _, i := range v.Images() {
		if len(i.Builds) == 0 || b.Inputs == "" {
			continue
		}
		unique, _ := imagename.Unique(b.Tags[0], i.ID) // readBuild has checked the tag
		build := i.Builds[unique]
		if build.Inputs == b.Inputs && (same == nil || build.At.After(same.Builds[name].At)) {
			name, same = unique, i
		}
	}
	return name, same
}

// hasBases reports whether a build has started from these base images, or from later ones.
func hasBases(build state.ImageBuild, bases []registry.DistributionInspect) bool {
	return !slices.ContainsFunc(bases, func(base registry.DistributionInspect) bool {
		i := imagecopy.Described(base.Descriptor)
		mayBeNewer := i.Local || i.Tagged.IsZero() || i.Tagged.After(build.At)
		return mayBeNewer && !slices.Contains(build.Bases, base.Descriptor.Digest.String())
	})
}

// tagBuild answers api.RouteTagBuild.
func (s *Server) tagBuild(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	b, err := readDeployBuild(r)
	if err != nil {
		return err
	}
	id := vars["id"]
	if imagecopy.DigestOf(id) != id {
		return noSuchImage(id)
	}
	unique, err := imagename.Unique(b.Tags[0], id)
	if err != nil {
		return apierr.Invalid("%w", err)
	}
	tags := append([]string{unique}, b.Tags...)
	v, _ := s.imageRecords()
	var record state.Image
	if build, isSame := s.otherNodesBuild(ctx, v.Image(id), b); isSame {
		record = state.Image{
			ID: id, Origin: state.ImageDeployBuilt, Platform: v.Image(id).Platform, At: s.cfg.Now(),
			Builds: map[string]state.ImageBuild{unique: build},
		}
		giveTags(&record, tags)
	} else if record, err = s.tagOwnBuild(ctx, scopeOf(r), id, b, tags); err != nil {
		return err
	}
	if err := s.recordImage(ctx, api.ImageEvent{Image: record}); err != nil {
		return err
	}
	return httputils.WriteJSON(w, http.StatusOK, api.TaggedBuild{Name: unique, Platform: record.Platform})
}

// otherNodesBuild returns the build of an image that was run with the inputs of b, for its stack or its tag, unless
// this manager has run it and still has the image. i may be nil.
func (s *Server) otherNodesBuild(ctx context.Context, i *state.Image, b api.Build) (_ state.ImageBuild, found bool) {
	if i == nil || b.Inputs == "" {
		return state.ImageBuild{}, false
	}
	unique, _ := imagename.Unique(b.Tags[0], i.ID) // readBuild has checked the tag
	for name, build := range i.Builds {
		isOwners := name == unique || (build.Stack == b.Stack && imagename.StackOf(name) == imagename.StackOf(unique))
		if !isOwners || build.Inputs != b.Inputs {
			continue
		}
		if build.NodeID != s.cfg.Node.Status().NodeID {
			return build, true
		}
		if _, err := s.findImage(ctx, i.ID); err != nil {
			return build, true
		}
	}
	return state.ImageBuild{}, false
}

// tagOwnBuild gives an image in this node's engine the tags of a build, and returns its record. The first tag is the
// name for services.
func (s *Server) tagOwnBuild(
	ctx context.Context, scope *state.Scope, id string, b api.Build, tags []string,
) (none state.Image, _ error) {
	built, err := s.findImage(ctx, id)
	if scope != nil {
		built, err = s.findOwn(ctx, id, func(name string) bool { return imagename.StackOf(name) == b.Stack })
	}
	if err != nil {
		return none, err
	}
	for _, tag := range tags {
		if err := s.cfg.Engine.ImageTag(ctx, built.ID, tag); err != nil {
			return none, err
		}
	}
	if built, err = s.cfg.Engine.ImageInspect(ctx, built.ID); err != nil { // some engines add a digest for each name
		return none, err
	}
	record := s.ownImage(built, state.ImageDeployBuilt, tags)
	build := state.ImageBuild{Stack: b.Stack, NodeID: record.NodeID, At: record.At, Inputs: b.Inputs}
	for _, base := range s.describeAll(ctx, b.Bases) {
		i := imagecopy.Described(base.Descriptor)
		hasMoved := i.Local && !b.Planned.IsZero() && i.Tagged.After(b.Planned)
		if !hasMoved {
			build.Bases = append(build.Bases, base.Descriptor.Digest.String())
		}
	}
	record.Builds = map[string]state.ImageBuild{tags[0]: build}
	return record, nil
}
