package api

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/registry"

	"github.com/meshswarm/meshswarm/state"
)

// BuildOfDeploy is the build ID with which a deploy marks its builds.
const BuildOfDeploy = "meshswarm-deploy"

// AnnotationLost is in the descriptor of a tag's newest build if no node that is up has the image. Its value names the
// node that had it.
const AnnotationLost = "meshswarm.lost"

// AnnotationOffSite is in the descriptor of an image that only the swarm's off-site backups have. Tasks get it from
// there. A deploy that can build it does so, which also helps if the store's objects are damaged.
const AnnotationOffSite = "meshswarm.off-site"

// AnnotationUnpushed is in the descriptor of an image that the swarm has built, and that no registry is known to have.
const AnnotationUnpushed = "meshswarm.unpushed"

// AnnotationOfEngine is in the descriptor of an image that was made on a manager's own engine, as by `docker compose
// build`. Without it, the `deploy` of 0.7 would run that image instead of building.
const AnnotationOfEngine = "meshswarm.of-engine"

// MediaTypeLocal is the media type in the descriptor of an image that is in no registry.
const MediaTypeLocal = "application/vnd.docker.container.image.v1+json"

// BuiltInSwarm is the value of AnnotationUnchecked if no registry was asked, because the swarm has built the image.
const BuiltInSwarm = "it was built in this swarm"

// ParamBuiltFor is the stack for which RouteKnownTag returns the newest build.
const ParamBuiltFor = "built-for"

// MaxBuildNames limits the Tags and the Bases of a Build.
const MaxBuildNames = 64

// Build describes a build to a manager.
type Build struct {
	Stack string `json:"Stack,omitempty"`
	// Tags are the names of the result. The first is the one from which the services' name is made.
	Tags []string `json:"Tags,omitempty"`
	// Bases are the images that the Dockerfile names.
	Bases []string `json:"Bases,omitempty"`
	// Inputs is state.ImageBuild.Inputs.
	Inputs string `json:"Inputs,omitempty"`
	// Planned is BuildPlan.At. A base that has got its tag since then may not be the one that the build has used.
	Planned time.Time `json:"Planned,omitzero"`
}

// BuildPlan says where a deploy should run a build, if at all.
type BuildPlan struct {
	// Same is the ID of the image that a manager has built from the same inputs, if the swarm still has it.
	Same string `json:"Same,omitempty"`
	// NodeID is the other manager that has last built for the stack, and so has its cache, if it is up.
	NodeID string `json:"NodeID,omitempty"`
	// At is the manager's time.
	At time.Time `json:"At,omitzero"`
}

// TaggedBuild is the result of a deploy's build.
type TaggedBuild struct {
	// Name is the one for services, which always means this image.
	Name     string              `json:"Name"`
	Platform state.ImagePlatform `json:"Platform"`
}

// ImageEvent is what a manager has learned about an image.
type ImageEvent struct {
	// Image is merged into the record with its ID, and takes its Tags from other records. Without an ID, the event only
	// has Untagged.
	Image state.Image `json:"Image"`
	// Untagged are the tags that no longer mean one of the swarm's images.
	Untagged []string `json:"Untagged,omitempty"`
}

// KnownTag is what the managers know about the name of an image, without asking a registry.
type KnownTag struct {
	// Image is the managers' image of that name, if they have one.
	Image *registry.DistributionInspect `json:"Image,omitempty"`
	// WithLogin names the services that have a stored login for its repository.
	WithLogin []string `json:"WithLogin,omitempty"`
	// OtherStack is set by NewestBuild if it has passed over the build of that stack.
	OtherStack string `json:"OtherStack,omitempty"`
}

// KnownTag asks a manager about the name of an image.
func (c Client) KnownTag(ctx context.Context, name string) (KnownTag, error) {
	return Ask[KnownTag](ctx, c, RouteKnownTag.Request(ParamImage, name))
}

// NewestBuild is KnownTag without the images that only the deploys of other stacks have built. It is for admins: the
// images of a deployer have the stack in their names.
func (c Client) NewestBuild(ctx context.Context, stack, name string) (KnownTag, error) {
	return Ask[KnownTag](ctx, c, RouteKnownTag.Request(ParamImage, name, ParamBuiltFor, stack))
}

// PlanBuild asks whether a deploy has to run a build, and where.
func (c Client) PlanBuild(ctx context.Context, b Build) (BuildPlan, error) {
	return call[BuildPlan](onlyReading(ctx), c, RoutePlanBuild.Request(), b)
}

// ProvideBases has a manager copy those of a build's base images that other managers have newer, or alone.
func (c Client) ProvideBases(ctx context.Context, b Build) error {
	_, err := call[none](ctx, c, RouteBaseImages.Request(), b)
	return err
}

// TagBuild makes the image with an ID the result of a deploy's build: one that this manager has run, or BuildPlan.Same.
func (c Client) TagBuild(ctx context.Context, id string, b Build) (TaggedBuild, error) {
	return call[TaggedBuild](ctx, c, RouteTagBuild.For(id), b)
}
