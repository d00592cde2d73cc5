package stack

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// keepRenewal lets a service go on with the unnamed volumes that a renewal has given it. That is no default: it says
// where the data is. old is the spec of an existing service, or nil.
func keepRenewal(spec, old *swarm.ServiceSpec) {
	if old == nil {
		return
	}
	if state.Renewal(old.Labels) != "" {
		inherit(&spec.Labels, old.Labels, state.LabelUnnamedGeneration)
	}
	if c := old.TaskTemplate.ContainerSpec; c != nil {
		inherit(&spec.TaskTemplate.ContainerSpec.Labels, c.Labels, state.LabelUnnamedGeneration)
	}
}

// inherit copies a label, unless the files have set it.
func inherit(labels *map[string]string, from map[string]string, key string) {
	value, exists := from[key]
	if _, given := (*labels)[key]; given || !exists {
		return
	}
	if *labels == nil {
		*labels = map[string]string{}
	}
	(*labels)[key] = value
}

// renewUnnamed gives an existing service new unnamed volumes, for --renew-anon-volumes. The label on its containers
// makes that an update of its tasks.
func (plan *stackPlan) renewUnnamed(ctx context.Context, spec, old *swarm.ServiceSpec) error {
	if !plan.o.renewUnnamed {
		return nil
	}
	if old == nil || !state.KeepsUnnamed(spec.Labels) {
		return nil
	}
	stats, err := plan.stats(ctx)
	if err != nil {
		return err
	}
	hasData := slices.ContainsFunc(stats.Paths, func(p state.NodePath) bool { return p.KeptFor(old) })
	paths, known := plan.unnamedPaths(ctx, spec.TaskTemplate.ContainerSpec)
	if known && len(paths) == 0 && !hasData {
		return nil
	}
	// With the time as the generation, a stack that is created again does not get the volumes of an earlier renewal.
	last, _ := strconv.ParseInt(old.Labels[state.LabelUnnamedGeneration], 10, 64)
	generation := strconv.FormatInt(max(time.Now().Unix(), last+1), 10)
	spec.Labels[state.LabelUnnamedGeneration] = generation
	c := spec.TaskTemplate.ContainerSpec
	delete(c.Labels, state.LabelUnnamedGeneration)
	inherit(&c.Labels, spec.Labels, state.LabelUnnamedGeneration)
	return nil
}

// droppedPaths is deploy.DroppedPaths.
func (plan *stackPlan) droppedPaths(ctx context.Context, have *swarm.ServiceSpec) ([]string, error) {
	if have.Labels[state.LabelUnnamedGeneration] != "" {
		return nil, nil // no need to ask
	}

	stats, err := plan.stats(ctx)
	return deploy.DroppedPaths(have, stats.Paths), err
}

// warnOfLeftFiles names, in a dry run, the unnamed volumes with files that services would no longer get. In a deploy,
// the leader does that.
func (plan *stackPlan) warnOfLeftFiles(ctx context.Context) error {
	for i := range plan.stack.Services {
		s := &plan.stack.Services[i]
		have := plan.have.services[s.Spec.Name].Spec
		if !plan.o.DryRun || !state.KeepsUnnamed(have.Labels) {
			continue
		}

		stats, err := plan.stats(ctx)
		if err != nil {
			return err
		}
		for _, p := range stats.Paths {
			if p.KeptFor(&have) && p.LeftBy(&s.Spec) {
				fmt.Fprintln(plan.p.Err, output.OneLine(fmt.Sprintf("warning: %sservice %s no longer gets its files "+
					"in %s, which stay in volume %s", at(s), s.Spec.Name, p.Path, p.Volume)))
			}
		}
	}
	return nil
}

// unnamedPaths returns where a container has unnamed volumes: those of the files, and those that its image declares.
// known is false if the manager's engine lacks the image.
func (plan *stackPlan) unnamedPaths(ctx context.Context, c *swarm.ContainerSpec) (paths []string, known bool) {
	declared := plan.declaredVolumes(ctx, tagOf(c.Image))
	return state.UnnamedPaths(c, declared.paths), declared.known
}

// tagOf returns an image's name without its digest, which an engine finds only if it has pulled that.
func tagOf(image string) string {
	tag, _, _ := strings.Cut(image, "@")
	return tag
}

// imageVolumes are the volumes that an image declares.
type imageVolumes struct {
	paths map[string]struct{}
	known bool
}

// declaredVolumes inspects each image once.
func (plan *stackPlan) declaredVolumes(ctx context.Context, tag string) imageVolumes {
	if declared, wasAsked := plan.declared[tag]; wasAsked {
		return declared
	}

	image, err := plan.node.ImageInspect(ctx, tag)
	declared := imageVolumes{known: err == nil}
	if err == nil && image.Config != nil {
		declared.paths = image.Config.Volumes
	}
	plan.declared[tag] = declared
	return declared
}

// keepsImageFiles reports whether a service keeps its unnamed volumes even at paths where its image has files.
func keepsImageFiles(spec *swarm.ServiceSpec) bool {
	return state.KeepsUnnamed(spec.Labels) && spec.Labels[state.LabelUnnamedGeneration] != ""
}

// possibleData returns a path at which a service's volume holds no data until a task writes there, or "".
func possibleData(spec *swarm.ServiceSpec, unnamed []string) string {
	for _, at := range unnamed {
		if keepsImageFiles(spec) && !state.IsBuildCache(spec.TaskTemplate.ContainerSpec, at) {
			return at
		}
	}

	for _, m := range state.WritableMounts(&spec.TaskTemplate) {
		if state.IsSeeded(m) {
			return m.Target
		}
	}
	return ""
}
