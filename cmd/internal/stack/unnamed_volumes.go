package stack

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/raft/state"
)

// keepUnnamed labels a new service that keeps its unnamed volumes, as it does with Compose. An existing one stays as it
// is; old is its spec, or nil.
func keepUnnamed(spec, old *swarm.ServiceSpec) {
	s := &state.Service{Spec: *spec}
	_, given := spec.Labels[state.LabelKeepUnnamed]
	switch {
	case given:
	case old != nil:
		if value, had := old.Labels[state.LabelKeepUnnamed]; had {
			spec.Labels[state.LabelKeepUnnamed] = value
		}
	case s.Mode() == state.ModeReplicated && state.RunsOnce(s) &&
		command.ValueOf(spec.UpdateConfig).Order != swarm.UpdateOrderStartFirst:
		spec.Labels[state.LabelKeepUnnamed] = "true"
	}
}

// unnamedPaths returns where a container has unnamed volumes: those of the files, and those of its image if the
// manager's engine has that, which known reports.
func (plan *stackPlan) unnamedPaths(ctx context.Context, c *swarm.ContainerSpec) (paths []string, known bool) {
	var declared map[string]struct{}
	tag, _, _ := strings.Cut(c.Image, "@") // an engine finds a digest only if it has pulled that
	image, err := plan.node.ImageInspect(ctx, tag)
	if err == nil && image.Config != nil {
		declared = image.Config.Volumes
	}
	return state.UnnamedPaths(c, declared), err == nil
}

// noteUnnamed says what becomes of a service's unnamed volumes.
func (plan *stackPlan) noteUnnamed(ctx context.Context, s *compose.Service) {
	paths, _ := plan.unnamedPaths(ctx, s.Spec.TaskTemplate.ContainerSpec)
	if len(paths) == 0 || (&state.Service{Spec: s.Spec}).Mode().Job() {
		return
	}
	what := "every update and restart drops the files there"
	if state.KeepsUnnamed(s.Spec.Labels) {
		what = "unless the image has files there, they are kept on one node, but are not copied or moved"
	}
	fmt.Fprintln(plan.p.Err, output.OneLine(fmt.Sprintf("note: %sservice %s has a volume without a name at %s: %s; "+
		"for data that matters, write `NAME:%s`, and add NAME to the top-level volumes", at(s), s.Spec.Name,
		strings.Join(paths, " and "), what, paths[0])))
}
