package deploy

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// This file has the gate's checks of an existing service, whose files may be in unnamed volumes.

// keptData returns the unnamed volumes in which a service has files, the first replica's first.
func (g gate) keptData(spec *swarm.ServiceSpec) (kept []state.DataPath) {
	for _, p := range g.paths {
		if p.KindFor(spec) == state.DataUnnamed {
			kept = append(kept, p.DataPath)
		}
	}
	return kept
}

// renews reports whether the user has asked for new unnamed volumes.
func renews(next, present *swarm.ServiceSpec) bool {
	return state.Renewal(next.Labels) != state.Renewal(present.Labels)
}

// checkKept refuses a new, empty volume in the place of an unnamed one with files.
func (g gate) checkKept(next, present *swarm.ServiceSpec) error {
	if renews(next, present) || !state.KeepsUnnamed(next.Labels) {
		return nil
	}

	c := next.TaskTemplate.ContainerSpec
	for _, p := range g.keptData(present) {
		i := slices.IndexFunc(c.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == p.Path })
		if i < 0 || !p.LeftBy(next) {
			continue
		}

		m := c.Mounts[i]
		if isPlainVolume(c, m) && !state.IsSeeded(m) && !slices.Contains(g.Volumes(), m.Source) {
			return fmt.Errorf("service %s has files in %s, and volume %s would start without them: %s; to start "+
				"empty, run `meshswarm volume create %[3]s` first", next.Name, p.Path, m.Source, p.KeptRemedy())
		}
	}
	return nil
}

// DroppedPaths returns where the running tasks of a service have unnamed volumes that no later task gets, as after
// `docker stack deploy`. It leaves out caches, and the services that are meant to start without their files.
func DroppedPaths(spec *swarm.ServiceSpec, reported []state.NodePath) (paths []string) {
	keepsThem := spec.Labels[state.LabelUnnamedGeneration] != ""
	if keepsThem || declinesUnnamed(spec) || state.ModeOf(spec.Mode).Job() {
		return nil
	}

	for _, p := range reported {
		if p.KindFor(spec) == state.DataDropped {
			paths = append(paths, p.Path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func declinesUnnamed(spec *swarm.ServiceSpec) bool {
	return spec.Labels[state.LabelKeepUnnamed] == "false"
}

// checkDropped refuses to replace tasks with DroppedPaths, unless the user has given up their files.
func (g gate) checkDropped(next, present *swarm.ServiceSpec) error {
	if renews(next, present) || declinesUnnamed(next) || g.TakesBackUpdate {
		return nil
	}

	givenUp := state.ReplacedVolumes(next.Labels)
	isGivenUp := func(at string) bool { return slices.Contains(givenUp, at) }
	paths := slices.DeleteFunc(DroppedPaths(present, g.paths), isGivenUp)
	if len(paths) == 0 || !ReplacesTasks(g.withNames(present), g.withNames(next)) {
		return nil
	}

	return fmt.Errorf("service %s: this change would replace its tasks, and lose what they have written to %s. Save "+
		"what matters with `%s`, and then add the label %s=%s (under deploy.labels, or with --label-add)", next.Name,
		strings.Join(paths, " and "), api.SaveCommand(next.Name, paths[0], g.ForDeployer), state.LabelReplaceVolume,
		strings.Join(slices.Concat(givenUp, paths), ","))
}

func (g gate) withNames(spec *swarm.ServiceSpec) swarm.ServiceSpec {
	return NameNetworks(*spec, func(id string) string { return pointer.Value(g.view.Network(id)).Spec.Name })
}
