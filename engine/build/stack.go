package build

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/distribution/reference"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// A build with the option "stack" is a deployer's. It differs from other builds in three ways: its tags are in the
// stack (checkTags), its cache is separate (stepKey, Run.Cache), and it finds only some images (stackBase).
// Every image that a Dockerfile can name, by FROM, --from, ONBUILD or a named context, comes through job.base.

// checkTags refuses a stack's build that would give an image a name outside of the stack, or none.
func (r *request) checkTags() error {
	if r.stack == "" {
		return nil
	}
	if len(r.tags) == 0 {
		return fmt.Errorf("a build for stack %s needs a tag", r.stack)
	}
	for _, tag := range r.tags {
		if imagename.StackOf(tag.String()) != r.stack {
			return fmt.Errorf("the tag %s is not in stack %s", reference.FamiliarString(tag), r.stack)
		}
	}
	return nil
}

// stepKey returns the key of a step. A deployer's cache shares no steps with others: a step may have read a secret.
func (j *job) stepKey(parent imagestore.Image, what []any) string {
	if j.stack == "" {
		return keyOf(slices.Concat(parent.Layers), what)
	}
	return keyOf("stack", j.cache, slices.Concat(parent.Layers), what)
}

// stackBase returns the image that a name means in a stack's build: the stack's own, one that an admin has shared, or
// the registry's. Any other image that the node has under that name or digest is neither used nor renamed.
func (j *job) stackBase(ctx context.Context, name string, ref reference.Reference) (imagestore.Image, error) {
	named, ok := ref.(reference.Named)
	if !ok {
		return imagestore.Image{}, fmt.Errorf("a deployer's build cannot use an image by its ID, %s: use its name",
			name)
	}
	for _, local := range j.localNames(name) {
		image, found, err := j.find(ctx, local)
		if err != nil {
			return image, fmt.Errorf("read the image %s: %w", local, err)
		}
		if found && j.suits(image) {
			return image, nil
		}
	}
	if imagename.IsReserved(name) {
		return imagestore.Image{}, fmt.Errorf("stack %s has no image %s on this node", j.stack, name)
	}
	key := keyOf("base", j.cache, reference.TagNameOnly(named).String())
	if image, found := j.cfg.Images.Cached(key); found && !j.pull {
		return image, nil
	}
	o, err := j.pullOptions(named)
	if err != nil {
		return imagestore.Image{}, err
	}
	j.out.print("Pulling " + reference.FamiliarString(named))
	j.made[key] = true
	image, err := j.cfg.Images.PullStep(ctx, key, named, o, j.out.progress)
	if err != nil {
		return image, fmt.Errorf("%w; a deployer's build uses an image on the node only after an admin has run "+
			"`meshswarm image share %s` there", err, name)
	}
	return image, nil
}

// localNames returns the names under which the node may have an image for the stack, the preferred one first.
func (j *job) localNames(name string) (names []string) {
	isContext := slices.Contains(slices.Collect(maps.Values(j.plan.Contexts)), name)
	if j.pull && !isContext && !imagename.IsReserved(name) {
		return nil
	}
	if own, err := imagename.In(j.stack, name); err == nil {
		// A service may be built from postgres:15 and be named postgres:15. Its base is not its last build.
		isResult := slices.ContainsFunc(j.tags, func(tag reference.Named) bool { return tag.String() == own })
		if !isResult || imagename.IsReserved(name) {
			names = append(names, own)
		}
	}
	if shared, err := imagename.Shared(name); err == nil {
		names = append(names, shared)
	}
	return names
}

// find returns the image that has a name in the node's engine.
func (j *job) find(ctx context.Context, name string) (_ imagestore.Image, found bool, _ error) {
	if j.cfg.Outer != nil {
		return j.importImage(ctx, name)
	}
	image, err := j.cfg.Images.Get(name)
	return image, err == nil, nil
}
