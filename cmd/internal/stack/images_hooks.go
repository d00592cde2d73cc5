package stack

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// pinHooks gives a service's pre_start hooks exact images. By a tag alone, a node could find an old image, or another
// stack's.
func (plan *stackPlan) pinHooks(ctx context.Context, s *compose.Service) error {
	have := plan.have.services[s.Spec.Name]
	var had []string
	for _, h := range state.PreStartHooks(&have.Spec) {
		had = append(had, h.Image)
	}
	keepsImage := imageOfSpec(have.Spec) == imageOfSpec(s.Spec)

	hooks := state.PreStartHooks(&s.Spec)
	var changed bool
	for i, h := range hooks {
		if err := plan.checkPinned(ctx, s, "pre_start", h.Image); err != nil {
			return err
		}
		if h.Image == "" || strings.Contains(h.Image, "@") {
			continue
		}

		// Pinning a hook replaces the tasks, so a deployed tag stays until an image changes. A deployer may not pin
		// what an admin has given the stack.
		mayStay := slices.Contains(had, h.Image) && (keepsImage || plan.o.deployer)
		exact, err := plan.hookImage(ctx, s, h.Image, had, mayStay)
		if err != nil {
			return fmt.Errorf("%sservice %s: pre_start: %w", at(s), s.Key, err)
		}
		changed = changed || exact != h.Image
		hooks[i].Image = exact
	}
	if !changed {
		return nil
	}

	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(hooks)
	s.Spec.Labels[state.LabelPreStart] = strings.TrimSpace(text.String())
	return err
}

// hookImage returns the exact image for the tag in a hook of s. had has the images of the service's present hooks.
func (plan *stackPlan) hookImage(
	ctx context.Context, s *compose.Service, name string, had []string, mayStay bool,
) (string, error) {
	chosen, deployed := plan.imageOfOthers(name)
	isNew := imagename.IsReserved(chosen) || (chosen != deployed && !plan.o.deployer)
	switch {
	case chosen != "" && (isNew || !mayStay):
		return chosen, nil
	case mayStay:
		return name, nil
	}

	present := ""
	if i := slices.IndexFunc(had, func(old string) bool { return isExactFormOf(old, name) }); i >= 0 {
		present = had[i]
	}
	source := pointer.Value(plan.o.byName[fullName(name)]).source
	resolves := plan.o.Resolve == ResolveAlways || (plan.o.Resolve == resolveChanged && present == "")
	resolves = resolves || (source == fromEarlierBuild && present == "")
	if source != fromBuild && (resolves || plan.o.deployer) {
		if source == fromRegistry && s.PullPolicy == compose.PullNever {
			source = fromSwarm
		}
		if exact, err := plan.resolveHook(ctx, name, present, source); exact != "" || err != nil {
			return exact, err
		}
	}

	if present != "" {
		return present, nil
	}
	if source == fromBuild && plan.o.deployer { // a dry run, in which the managers would refuse the name in the files
		return imagename.In(plan.stack.Name, name)
	}
	return name, nil
}

// imageOfOthers returns the image that the deploy has built for a tag or has chosen for a service with that tag, or "".
// deployed is the one that the service had before.
func (plan *stackPlan) imageOfOthers(name string) (chosen, deployed string) {
	for _, s := range plan.stack.Services {
		if fullName(s.Spec.Labels[compose.LabelImage]) == fullName(name) {
			return imageOfSpec(s.Spec), imageOfSpec(plan.have.services[s.Spec.Name].Spec)
		}
	}
	b := pointer.Value(plan.o.byName[fullName(name)])
	return b.built, b.deployed
}

// resolveHook returns the image that a hook's tag means now, or "". present is the hook's present image for it, or "".
func (plan *stackPlan) resolveHook(ctx context.Context, name, present string, source imageSource) (string, error) {
	tag, err := plan.lookUp(ctx, name, source)
	if err != nil {
		return "", err
	}
	if tag.Err != nil && plan.o.deployer {
		if own, built, isBuilt := findInStack(ctx, plan.node, plan.stack.Name, name); isBuilt {
			tag = service.SwarmsTag(own, built)
		}
	}
	if tag.Err != nil {
		return "", nil
	}
	name = tag.Name

	digest := tag.Found.Descriptor.Digest.String()
	if isBuildOf(present, name) && isImage(ctx, plan.node, present, digest) {
		return present, nil
	}
	if strings.HasSuffix(present, "@"+digest) {
		return present, nil
	}
	return name + "@" + digest, service.CheckNotLost(name, tag.Found)
}

// isExactFormOf reports whether name is a tag with a digest, or one of its builds.
func isExactFormOf(name, tag string) bool {
	before, _, pinned := strings.Cut(name, "@")
	if stack := imagename.StackOf(name); stack != "" {
		tag, _ = imagename.In(stack, tag) // no name equals the empty result of an error
	}
	return (pinned && fullName(before) == fullName(tag)) || isBuildOf(name, tag)
}
