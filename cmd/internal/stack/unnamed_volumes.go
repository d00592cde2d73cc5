package stack

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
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

// checkDropped refuses to replace tasks whose unnamed volumes no later task gets, as after `docker stack deploy`,
// unless the user has given up their files.
func (plan *stackPlan) checkDropped(ctx context.Context, s *compose.Service) error {
	have, exists := plan.have.services[s.Spec.Name]
	isGivenUp := plan.o.renewUnnamed || s.Spec.Labels[state.LabelKeepUnnamed] == "false"
	if !exists || isGivenUp || !plan.replacesTasks(s, &have.Spec) {
		return nil
	}

	paths, err := plan.droppedPaths(ctx, &have.Spec)
	meant := state.ReplacedVolumes(s.Spec.Labels)
	paths = slices.DeleteFunc(paths, func(at string) bool { return slices.Contains(meant, at) })
	if len(paths) == 0 {
		return err
	}

	return fmt.Errorf("%sservice %s: this deploy would replace its tasks, and lose what they have written to %s. Save "+
		"what matters with `%s`, and then add the label %s=%s under deploy.labels; nothing was changed", at(s),
		s.Spec.Name, enumerate(paths), api.SaveCommand(s.Spec.Name, paths[0], plan.o.deployer),
		state.LabelReplaceVolume, strings.Join(slices.Concat(meant, paths), ","))
}

// droppedPaths returns where the running tasks of a service have unnamed volumes that no later task gets, apart from
// caches. A job is meant to start anew.
func (plan *stackPlan) droppedPaths(ctx context.Context, have *swarm.ServiceSpec) (paths []string, _ error) {
	keepsThem := have.Labels[state.LabelUnnamedGeneration] != ""
	isGivenUp := have.Labels[state.LabelKeepUnnamed] == "false" || state.ModeOf(have.Mode).Job()
	if keepsThem || isGivenUp {
		return nil, nil
	}
	stats, err := plan.stats(ctx)
	for _, p := range stats.Paths {
		if p.KindFor(have) == state.DataDropped {
			paths = append(paths, p.Path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), err
}

// keptWithData returns the unnamed volumes in which an existing service has files, the first replica's first.
func (plan *stackPlan) keptWithData(ctx context.Context, s *compose.Service) ([]state.NodePath, error) {
	have, exists := plan.have.services[s.Spec.Name]
	if !exists || !state.KeepsUnnamed(have.Spec.Labels) {
		return nil, nil
	}
	stats, err := plan.stats(ctx)
	kept := slices.DeleteFunc(slices.Clone(stats.Paths), func(p state.NodePath) bool {
		return p.Unused || !p.KeptFor(&have.Spec)
	})
	slices.SortStableFunc(kept, func(a, b state.NodePath) int { return a.Slot - b.Slot })
	return kept, err
}

// checkKept refuses a new, empty volume in the place of an unnamed one with files, and names the files that a renewal
// leaves behind. It skips a service without stackdefaults.ImageVolumes, for which the leader only warns.
func (plan *stackPlan) checkKept(ctx context.Context, s *compose.Service) error {
	kept, err := plan.keptWithData(ctx, s)
	if err != nil || !keepsImageFiles(&s.Spec) {
		return err
	}
	c := s.Spec.TaskTemplate.ContainerSpec
	for _, p := range kept {
		if !p.LeftBy(&s.Spec) {
			continue
		}
		if plan.o.DryRun {
			fmt.Fprintln(plan.p.Err, output.OneLine(fmt.Sprintf("warning: %sservice %s no longer gets its files in "+
				"%s, which stay in volume %s", at(s), s.Spec.Name, p.Path, p.Volume)))
		}
		i := slices.IndexFunc(c.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == p.Path })
		if i < 0 || plan.o.renewUnnamed || !startsEmpty(c, c.Mounts[i]) {
			continue
		}
		name := c.Mounts[i].Source
		if _, err := plan.node.VolumeInspect(ctx, name); cerrdefs.IsNotFound(err) {
			return fmt.Errorf("%sservice %s has files in %s, and volume %s would start without them: %s; to start "+
				"empty, run `meshswarm volume create %[4]s` first", at(s), s.Spec.Name, p.Path, name, p.KeptRemedy())
		}
	}
	return nil
}

// startsEmpty reports whether a mount has a volume on a node's own disk that gets no files from the checkout.
func startsEmpty(c *swarm.ContainerSpec, m mount.Mount) bool {
	return slices.Contains(state.LocalVolumes(c), m.Source) && !state.IsSeeded(m) && !strings.Contains(m.Source, "{{")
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
