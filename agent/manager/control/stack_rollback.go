package control

import (
	"context"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/state"
)

// planRollback answers api.RoutePlanRollback.
func (r request) planRollback() (any, error) {
	number, err := strconv.Atoi(r.FormValue(api.ParamNumber))
	if err != nil {
		return nil, apierr.Invalid("the parameter %s must be the number of a deploy", api.ParamNumber)
	}
	return r.rollbackPlan(r.Context(), r.object, number)
}

func (b *Backend) rollbackPlan(ctx context.Context, stack string, number int) (api.RollbackPlan, error) {
	c, whole, err := b.wholeView()
	if err != nil {
		return api.RollbackPlan{}, err
	}
	v := b.visible(whole)

	history := v.Deploys(stack)
	i := slices.IndexFunc(history, func(d *state.Deploy) bool { return d.Number == number })
	if i < 0 {
		return api.RollbackPlan{}, apierr.Invalid("stack %s has no deploy %d", stack, number)
	}

	ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
	defer cancel()

	usage := state.NewUsage(v)
	return deploy.Rollback{
		Target: history[i], History: history, Swarm: b.stackView(v, stack), OpenRoutes: whole.Cluster().OpenRoutes,
		Written: func(s *deploy.Service) []string { return writtenTargets(ctx, c, v, usage, v.Service(s.ID)) },
	}.Plan(), nil
}

// writtenTargets returns where a service has data that tasks may have written, sorted. The nodes can prove the opposite
// for what is empty, or has only the files that it started with.
func writtenTargets(
	ctx context.Context, c Cluster, v state.View, usage *state.Usage, s *state.Service,
) (targets []string) {
	hasFiles := func(n *state.Node, req state.VolumeRequest) bool {
		req.Do = state.VolumesFindData
		answer, err := c.Volumes(ctx, n.ID, req)
		return answer.Changed || err != nil
	}
	isWritten := func(volume string) bool {
		return slices.ContainsFunc(usage.Named(volume), func(h state.Holding) bool {
			return h.Volume == nil || (mayBeWritten(ctx, c, h.Node, volume) && hasFiles(h.Node, aboutVolume(v, h)))
		})
	}

	for _, r := range usage.Replicas(s) {
		for _, use := range r.Uses() {
			isReported := len(usage.Named(use.Volume)) > 0
			switch {
			case use.ReadOnly && !hasWriter(v, use.Volume), use.Kind == state.DataCache, use.Kind == state.DataDropped:
			case isReported && !isWritten(use.Volume):
			case use.Path != "" && r.Node != nil && !hasFiles(r.Node, state.VolumeRequest{Paths: []string{use.Path}}):
			case isReported || r.Node != nil:
				targets = append(targets, use.Target)
			}
		}

		for _, p := range r.Kept {
			if p.Unused && !p.IsCacheFor(nil) && isWritten(p.Volume) {
				targets = append(targets, p.Path)
			}
		}
	}

	slices.Sort(targets)
	return slices.Compact(targets)
}

// aboutVolume returns the request for state.VolumesFindData. For a volume that was created for a task, it has the tasks
// of that service which have mounted it.
func aboutVolume(v state.View, h state.Holding) state.VolumeRequest {
	req := state.VolumeRequest{Names: []string{h.Volume.Name}}
	s := v.ServiceByName(h.Volume.Service)
	if s == nil {
		return req
	}

	req.Created = h.Volume.Created
	for _, t := range v.TasksByService(s.ID) {
		revision := v.Revision(t.ServiceID, t.SpecVersion)
		mountsIt := revision != nil && slices.Contains(state.LocalVolumes(revision.Spec.ContainerSpec), h.Volume.Name)
		if mountsIt && t.NodeID == h.Node.ID && t.Status.ContainerStatus != nil {
			req.Tasks = append(req.Tasks, t.ID)
		}
	}
	return req
}

// hasWriter reports whether any service can write to a named volume.
func hasWriter(v state.View, volume string) bool {
	isVolume := func(m mount.Mount) bool { return m.Type == mount.TypeVolume && m.Source == volume }
	return volume != "" && slices.ContainsFunc(v.Services(), func(s *state.Service) bool {
		return slices.ContainsFunc(state.WritableMounts(&s.Spec.TaskTemplate), isVolume)
	})
}
