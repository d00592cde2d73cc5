package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// rollbackPrevious is the value of the rollback parameter that asks for a service's previous spec.
const rollbackPrevious = "previous"

// UpdateService implements swarm.Backend. With opts.Rollback "previous", the given spec is checked but not used, as in
// Docker.
func (b *Backend) UpdateService(
	id string, version uint64, spec swarm.ServiceSpec, opts swarm.ServiceUpdateOptions, queryRegistry bool,
) (*swarm.ServiceUpdateResponse, error) {
	cluster, err := b.Manager()
	if err != nil {
		return nil, err
	}
	if err := checkUpdateOptions(opts); err != nil {
		return nil, err
	}
	auth, err := validate.RegistryAuth(opts.EncodedRegistryAuth)
	if err != nil {
		return nil, err
	}
	b.noteLogin(auth)
	spec, err = validate.Service(spec)
	if err != nil {
		return nil, err
	}
	digestWarning, err := b.keepDigest(id, auth, &spec, opts)
	if err != nil {
		return nil, err
	}
	out := swarm.ServiceUpdateResponse{Warnings: warnings(digestWarning)}
	rollback := opts.Rollback == rollbackPrevious
	if queryRegistry && !rollback {
		pinWarning := b.pinImage(&spec, cmp.Or(auth, b.keptAuth(id, opts)))
		out.Warnings = append(out.Warnings, warnings(pinWarning)...)
	}
	out.Warnings = append(out.Warnings, validate.Warnings(&spec)...)

	if b, err = b.forUpdate(id, spec, rollback); err != nil {
		return nil, err
	}
	var changeWarnings []string
	err = change(b, FindService, id, func(v state.View, old *state.Service) ([]state.Op, error) {
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		s := old.Clone()
		s.Spec, err = nextSpec(spec, old, opts)
		if err != nil {
			return nil, err
		}
		var kept, closed []string
		if rollback {
			var guards []string
			guards, closed = b.keepGuards(cluster.Store().View(), &s.Spec)
			kept, err = keepInRollback(&s.Spec, &old.Spec, guards...)
		} else {
			kept, err = b.keepProtection(&s.Spec, &old.Spec)
		}
		if err != nil {
			return nil, err
		}
		s.RegistryAuth = cmp.Or(auth, authFrom(old, opts))
		notes, err := b.checkUpdate(v, s, old, rollback)
		if err != nil {
			return nil, err
		}
		changeWarnings = slices.Concat(kept, closed, notes)
		stackWarnings := b.followStack(v, s, old)
		changeWarnings = append(changeWarnings, stackWarnings...)
		s.KeepPorts(old, revisionsOf(v, old))
		ops := b.serviceUpdate(s, old, rollback)
		s.Machine = b.nextMachineRule(s, old, rollback)
		if rollback {
			return ops, nil
		}
		return ops, b.checkHookGoesOn(v, s, old)
	})
	if err != nil {
		return nil, err
	}
	out.Warnings = append(out.Warnings, changeWarnings...)
	return &out, nil
}

// forUpdate returns the Backend with the rules for one update or rollback.
func (b *Backend) forUpdate(id string, spec swarm.ServiceSpec, rollback bool) (*Backend, error) {
	if !rollback {
		return b.sparingPorts(id, spec)
	}

	own := *b
	own.guardChange = siteguard.Rollback
	return &own, nil
}

// checkUpdate checks the change of a service from old to s, and returns what the user should know about it.
func (b *Backend) checkUpdate(v state.View, s, old *state.Service, rollback bool) (warnings []string, _ error) {
	if err := b.checkService(v, s, old); err != nil {
		return nil, err
	}
	if err := checkDataStays(v, s, old, rollback); err != nil {
		return nil, err
	}

	shared, err := b.admitService(v, &s.Spec, rollback)
	if err != nil {
		return nil, err
	}
	return slices.Concat(b.updateWarnings(v, s, old), shared), nil
}

// updateWarnings returns what the user should know about a valid change of a service from old to s.
func (b *Backend) updateWarnings(v state.View, s, old *state.Service) []string {
	return slices.Concat(
		volumeWarnings(v, s, old),
		siteWarnings(v, s, old),
		keyWarnings(v, s),
		addressWarnings(v, s, old),
		optionWarnings(v, s),
		confinementWarnings(s),
		confinedEgressWarning(s),
		b.deployerWarnings(v, s),
	)
}

// unpinTimeout is enough for a busy registry to say so. A silent one must not use up the timeouts of clients.
const unpinTimeout = 15 * time.Second

// keepDigest puts a service's current digest back into a spec with the same tag, if the registry is busy or refuses the
// login. Docker's clients send the bare tag then, and each node would run whatever it has under that name.
func (b *Backend) keepDigest(
	id, auth string, spec *swarm.ServiceSpec, opts swarm.ServiceUpdateOptions,
) (warning string, _ error) {
	_, v, err := b.View()
	if err != nil {
		return "", err
	}
	_, dryRun := b.Node.(trialNode)
	old, _ := FindService(v, id) // the update reports it
	rollsBack := b.restoring || opts.Rollback == rollbackPrevious
	asksRegistry := b.ResolveImage != nil && !dryRun
	if old == nil || rollsBack || !asksRegistry {
		return "", nil
	}
	was, is := old.Spec.TaskTemplate.ContainerSpec, spec.TaskTemplate.ContainerSpec
	if was == nil || is == nil || !strings.HasPrefix(was.Image, is.Image+"@") {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), unpinTimeout)
	defer cancel()
	_, err = b.ResolveImage(ctx, "", is.Image, cmp.Or(auth, authFrom(old, opts)))
	if !cerrdefs.IsConflict(err) {
		return "", nil
	}
	is.Image = was.Image
	if had := old.Spec.TaskTemplate.Placement; had != nil && len(had.Platforms) > 0 {
		placement := *cmp.Or(spec.TaskTemplate.Placement, &swarm.Placement{})
		if len(placement.Platforms) == 0 {
			placement.Platforms = had.Platforms
		}
		spec.TaskTemplate.Placement = &placement
	}
	return fmt.Sprintf("service %s keeps its image %s: %v", old.Spec.Name, was.Image, err), nil
}

// revisionsOf returns the revisions that tasks of a service have, or may get.
func revisionsOf(v state.View, s *state.Service) []*state.Revision {
	revisions := map[uint64]*state.Revision{s.SpecVersion: v.Revision(s.ID, s.SpecVersion)}
	if s.PreStart != nil {
		revisions[s.PreStart.Before] = v.Revision(s.ID, s.PreStart.Before)
	}
	for _, t := range v.TasksByService(s.ID) {
		if revisions[t.SpecVersion] == nil {
			revisions[t.SpecVersion] = v.Revision(s.ID, t.SpecVersion)
		}
	}
	return slices.Collect(maps.Values(revisions))
}

func checkUpdateOptions(opts swarm.ServiceUpdateOptions) error {
	switch opts.Rollback {
	case "", "none", rollbackPrevious:
	default:
		return apierr.Invalid("unrecognized rollback option %s", opts.Rollback)
	}
	switch opts.RegistryAuthFrom {
	case "", swarm.RegistryAuthFromSpec, swarm.RegistryAuthFromPreviousSpec:
	default:
		return apierr.Invalid("unsupported registryAuthFrom value")
	}
	return nil
}

// authFrom returns the registry credentials of a service after an update that has none.
func authFrom(old *state.Service, opts swarm.ServiceUpdateOptions) string {
	if opts.RegistryAuthFrom == swarm.RegistryAuthFromPreviousSpec || opts.Rollback == rollbackPrevious {
		return old.PreviousRegistryAuth
	}
	return old.RegistryAuth
}

func (b *Backend) keptAuth(id string, opts swarm.ServiceUpdateOptions) string {
	_, v, err := b.View()
	if err != nil {
		return ""
	}
	old, err := FindService(v, id)
	if err != nil {
		return ""
	}
	return authFrom(old, opts)
}

// nextSpec returns the spec that a service gets from an update with the given one.
func nextSpec(spec swarm.ServiceSpec, old *state.Service, opts swarm.ServiceUpdateOptions) (swarm.ServiceSpec, error) {
	fromPrevious := opts.EncodedRegistryAuth == "" && opts.RegistryAuthFrom == swarm.RegistryAuthFromPreviousSpec
	switch {
	case state.ModeOf(spec.Mode) != state.ModeOf(old.Spec.Mode):
		return spec, apierr.NotSupported("service mode change is not allowed")
	case spec.Name != old.Spec.Name:
		return spec, apierr.NotSupported("renaming services is not supported")
	case old.PreviousSpec == nil && (fromPrevious || opts.Rollback == rollbackPrevious):
		return spec, apierr.Invalid("service %s does not have a previous spec", old.ID)
	case opts.Rollback == rollbackPrevious:
		return *old.PreviousSpec, nil
	}
	// Clients see a restart policy with defaults filled in. If they send that back, nothing has changed.
	if had := old.Spec.TaskTemplate.RestartPolicy; state.SameJSON(state.ShownRestartPolicy(had),
		state.ShownRestartPolicy(spec.TaskTemplate.RestartPolicy)) {
		spec.TaskTemplate.RestartPolicy = had
	}
	return spec, nil
}

// serviceUpdate returns the ops of an update. Only a change of what tasks follow creates a new revision. A job without
// a schedule runs again, whatever has changed, and a rebalancing in progress ends. If the spec is unchanged (a paused
// update is resumed, a stack is deployed again), the previous spec stays as it was, so that a rollback remains
// possible.
func (b *Backend) serviceUpdate(s, old *state.Service, rollback bool) []state.Op {
	now := b.Now()
	onlyHandsOverSites := old.PreviousSpec != nil && handsOver(s.Spec, old.Spec)
	switch {
	case rollback:
		prev := old.Spec
		s.PreviousSpec, s.PreviousRegistryAuth = &prev, old.RegistryAuth
	case !state.SameJSON(s.Spec, old.Spec) && !onlyHandsOverSites:
		s.PreviousSpec, s.PreviousRegistryAuth = old.Before()
	}
	s.UpdateStatus, s.Rebalance, s.Deploy = nil, nil, b.deployOf(s, old)
	b.planHooks(s, old, rollback)
	switch {
	case state.Scheduled(&s.Spec): // its next run has the new spec
	case s.JobStatus != nil:
		s.Runs = state.Runs{}
		s.JobStatus = &swarm.JobStatus{
			JobIteration:  swarm.Version{Index: old.JobStatus.JobIteration.Index + 1},
			LastExecution: now,
		}
	case rollback:
		s.UpdateStatus = &swarm.UpdateStatus{
			State:     swarm.UpdateStateRollbackStarted,
			StartedAt: &now,
			Message:   "manually requested rollback",
		}
	}
	var newRevision []state.Op
	if !state.SameJSON(s.Revision(), old.Revision()) {
		s.SpecVersion++
		newRevision = []state.Op{{Action: state.Create, Object: s.Revision()}}
	}
	if s.UpdateStatus == nil && len(s.FormerPorts[s.SpecVersion]) > 0 {
		// A site waits for its new port. No task is out of date, so only the status keeps clients waiting.
		s.UpdateStatus = &swarm.UpdateStatus{
			State: swarm.UpdateStateUpdating, StartedAt: &now, Message: "update in progress",
		}
	}
	return append([]state.Op{specUpdateOp(s)}, newRevision...)
}

// planHooks calls state.Service.PlanHooks. If a pre_start hook is due, it sets the update status at once, so that no
// client mistakes the time until the leader's next pass for a finished update.
func (b *Backend) planHooks(s, old *state.Service, rollback bool) {
	s.PlanHooks(old, rollback)
	switch {
	case b.restoring:
		s.PreStart, s.UpdateStatus = nil, nil
	case s.PreStart != nil && s.UpdateStatus == nil:
		st := swarm.UpdateStatus{State: swarm.UpdateStateUpdating, StartedAt: new(b.Now())}
		s.SetUpdate(st, reason.Public(state.PreStartRuns).As(reason.HookRuns), reason.Message{})
	}
}
