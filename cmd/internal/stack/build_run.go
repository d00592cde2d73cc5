package stack

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/docker/docker/api/types/system"
	"github.com/docker/docker/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
)

// stackBuilder runs the builds of a deploy.
type stackBuilder struct {
	p     *command.Program
	stack *compose.Stack
	o     *Options
	// node is the manager that builds, and engine its info. hasChosen is set once that manager is final.
	node      *client.Client
	engine    system.Info
	hasChosen bool
	// made has the latest finished build of each tag in the files, by its full name.
	made map[string]madeTag
}

// madeTag is a tag as the node knows it, and the unique name of the build that has got it.
type madeTag struct {
	tag, unique string
}

// stackBuild is the finished build of a service.
type stackBuild struct {
	spec *compose.Build
	id   string
	// described is the build as the managers record it.
	described api.Build
}

// buildAll runs the builds in turn.
func buildAll(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack, o *Options) error {
	if err := checkLevel(ctx, node); err != nil {
		return err
	}
	engine, err := node.Info(ctx)
	if err != nil {
		return err
	}
	services, err := buildOrder(stack, o)
	if err != nil {
		return err
	}
	b := &stackBuilder{p: p, stack: stack, o: o, node: node, engine: engine, made: map[string]madeTag{}}
	var done []stackBuild
	for _, s := range services {
		var build stackBuild
		if same := slices.IndexFunc(done, func(other stackBuild) bool { return other.isLike(s.Build) }); same >= 0 {
			build = done[same]
		} else {
			build, err = b.build(ctx, s)
		}
		if err == nil {
			err = b.checkBases(ctx, build)
		}
		if err == nil {
			err = b.use(ctx, s, build)
		}
		if err != nil {
			return buildError(s, err)
		}
		done = append(done, build)
	}
	shareBuilds(stack, o)
	noteArchitecture(ctx, p, node, stack, o, b.engine.Architecture)
	return nil
}

// isLike reports whether another build differs only in the image's names.
func (b stackBuild) isLike(other *compose.Build) bool {
	o := *other
	o.Tag, o.Tags, o.Alone = b.spec.Tag, b.spec.Tags, b.spec.Alone
	return reflect.DeepEqual(&o, b.spec)
}

// build builds a service's image, unless a manager has built it from the same files. Without the cache of that build,
// the result would be a new image, which replaces the tasks.
func (b *stackBuilder) build(ctx context.Context, s *compose.Service) (stackBuild, error) {
	done := stackBuild{spec: s.Build}
	build, err := newBuild(b.stack, s, b.o, b.engine)
	if err != nil {
		return done, err
	}

	if done.described, err = build.Describe(b.stack.Name); err != nil {
		return done, err
	}
	plan, err := api.New(b.node).PlanBuild(ctx, done.described)
	if err != nil {
		return done, err
	}
	done.described.Planned = plan.At
	if plan.Same != "" {
		fmt.Fprintf(b.p.Out, "Image %s is up to date\n", s.Build.Tag)
		done.id = plan.Same
		return done, nil
	}
	if b.moveTo(ctx, plan.NodeID) {
		return b.build(ctx, s)
	}

	build.ID = api.BuildOfDeploy
	build.Stack = b.stack.Name
	build.Service = s.Spec.Name
	fmt.Fprintln(b.p.Out, "Building image", s.Build.Tag)
	done.id, err = build.Run(ctx, b.p, b.node, b.o.Quiet)
	done.described.Inputs = build.SentInputs()
	return done, err
}

// checkBases refuses a build whose Dockerfile names an image of this deploy by a tag that has moved since. The builder
// looks such a tag up only when the build gets its turn.
func (b *stackBuilder) checkBases(ctx context.Context, build stackBuild) error {
	for _, base := range build.described.Bases {
		made, isOwn := b.made[fullName(base)]
		isOverwritten := slices.ContainsFunc(build.described.Tags, func(tag string) bool {
			return fullName(tag) == fullName(made.tag)
		})
		if !isOwn || isOverwritten {
			continue
		}

		now := service.LookUpInSwarm(ctx, b.node, made.tag)
		if now.Err != nil {
			return now.Err
		}
		if !isImage(ctx, b.node, made.unique, now.Found.Descriptor.Digest.String()) {
			return fmt.Errorf("another deploy has built its base %s at the same time: deploy again", base)
		}
	}
	return nil
}

// moveTo goes on with the manager that has the stack's cache, if the command can reach it. It reports whether it does.
func (b *stackBuilder) moveTo(ctx context.Context, nodeID string) bool {
	if b.hasChosen {
		return false
	}
	b.hasChosen = true
	other, info := b.p.ManagerWithID(ctx, nodeID)
	if other == nil {
		return false
	}
	b.node, b.engine = other, info
	return true
}

// use gives the service its image under a unique name, so that it is updated if the image has changed, and only then.
// Its tasks go to nodes of the image's architecture.
func (b *stackBuilder) use(ctx context.Context, s *compose.Service, build stackBuild) error {
	named, err := namedBuild(b.stack, s, b.o)
	if err != nil {
		return err
	}
	build.described.Tags = append([]string{named.Tag}, named.Tags...)
	tagged, err := api.New(b.node).TagBuild(ctx, build.id, build.described)
	if err != nil {
		return err
	}
	b.o.byService[s.Key].built = tagged.Name
	for i, tag := range append([]string{s.Build.Tag}, s.Build.Tags...) {
		b.made[fullName(tag)] = madeTag{tag: build.described.Tags[i], unique: tagged.Name}
	}

	task, p := &s.Spec.TaskTemplate, tagged.Platform
	task.ContainerSpec.Image = tagged.Name
	task.Placement.Platforms = service.Platforms([]ocispec.Platform{{OS: p.OS, Architecture: p.Architecture}})
	return nil
}
