package executor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
	"github.com/meshswarm/meshswarm/state/reason"
)

// StackVolumes answers the leader's requests about the volumes that stacks have created.
func (e *Executor) StackVolumes(ctx context.Context, req state.VolumeRequest) (out state.VolumeAnswer, err error) {
	d := state.Discard{Name: req.Name, Stack: req.Stack, ID: req.ID}
	switch req.Do {
	case state.VolumesListStack:
		out.Volumes, err = e.volumes.ofStack(ctx, req.Stack)
	case state.VolumesDiscard:
		out.Users, err = e.volumes.discard(ctx, d)
	case state.VolumesDropUnchanged:
		out.Users, err = e.volumes.dropUnchanged(ctx, d)
	default:
		err = fmt.Errorf("%q is no request about the volumes of a stack", req.Do)
	}
	return out, err
}

// isOutsider reports whether a container is neither a task of this node nor one of its helpers.
func (u volumeUser) isOutsider() bool {
	return u.labels[state.LabelTask] == "" && !strings.Contains(u.summary.Image, SandboxRepository)
}

func outsiders(users []volumeUser) []volumeUser {
	return slices.DeleteFunc(slices.Clone(users), func(u volumeUser) bool { return !u.isOutsider() })
}

// ofStack implements state.VolumesListStack.
func (nv *nodeVolumes) ofStack(ctx context.Context, stack string) (found []state.EngineVolume, _ error) {
	all, used, err := nv.withUsers(ctx)
	if err != nil {
		return nil, err
	}
	for _, v := range all {
		if v.Labels[state.LabelStack] != stack || anonymous(v) || nv.engineVolumes.isForeign(v) {
			continue
		}
		listed := state.EngineVolume{Volume: *v}
		for _, u := range outsiders(used[v.Name]) {
			listed.UsedBy = append(listed.UsedBy, u.String())
		}
		found = append(found, listed)
	}
	return found, nil
}

// matches reports whether a volume is the one that d identifies.
func (nv *nodeVolumes) matches(d state.Discard, v *volume.Volume) bool {
	have := state.Volume{Name: v.Name, Stack: state.VolumeCreator(v, nv.owner.swarmID)}
	have.ID = v.Labels[state.LabelVolumeID]
	return d.Stack != "" && state.IsSameVolume(d, have) && !nv.engineVolumes.isForeign(v)
}

// discard implements state.VolumesDiscard. It returns the containers that it has to wait for.
func (nv *nodeVolumes) discard(ctx context.Context, d state.Discard) (awaited []string, _ error) {
	// Between the comparison and the removal, no task may discard the volume, too, and create its successor.
	nv.discarding.Lock()
	defer nv.discarding.Unlock()
	// A version with changes of its own takes the name of the version that was removed.
	for ctx.Err() == nil {
		all, used, err := nv.withUsers(ctx)
		if err != nil || !slices.ContainsFunc(all, func(v *volume.Volume) bool { return nv.matches(d, v) }) {
			return nil, err
		}
		if others := outsiders(used[d.Name]); len(others) > 0 {
			return nil, fmt.Errorf("it is in use by %s", usersText(others))
		}
		for _, u := range used[d.Name] {
			if u.running || u.works || u.service == "" {
				awaited = append(awaited, u.container)
			}
		}
		if len(awaited) > 0 {
			return awaited, nil
		}
		const withEndedTasks = true
		if err := nv.remove(ctx, d.Name, withEndedTasks); err != nil {
			return nil, err
		}
		nv.log.Info("removed a volume of a removed stack", "volume", d.Name, "stack", d.Stack)
	}
	return nil, ctx.Err()
}

// dropUnchanged implements state.VolumesDropUnchanged. It returns what still uses the volume.
func (nv *nodeVolumes) dropUnchanged(ctx context.Context, d state.Discard) (awaited []string, _ error) {
	key := seed.Key{Name: d.Name}
	err := nv.versions.withLocked(ctx, []seed.Key{key}, func(inv *inventory) error {
		volumes, _ := inv.public()
		i := slices.IndexFunc(volumes, func(v *volume.Volume) bool { return nv.matches(d, v) })
		if i < 0 || volumes[i].Labels[state.LabelProjectPath] == "" {
			return nil
		}
		versions, isSeeded := inv.of(key), len(inv.of(key)) > 0
		if !isSeeded {
			versions = seed.Versions{{Volume: d.Name}}
		}
		for _, c := range versions {
			if !nv.versions.isFree(inv, c) {
				awaited = append(awaited, c.Volume)
			}
		}
		switch {
		case len(awaited) > 0:
			return nil
		case isSeeded:
			return nv.versions.dropSeeded(ctx, inv, versions)
		}
		files, err := nv.versions.changesIn(ctx, inv, versions[0], seed.Comparison{Limit: 1})
		if err != nil || len(files) > 0 {
			return err
		}
		return nv.versions.remove(ctx, inv, versions[0])
	})
	return awaited, err
}

// dropSeeded removes the free versions of a volume if a new deploy would bring all their files again.
func (vv *volumeVersions) dropSeeded(ctx context.Context, inv *inventory, versions seed.Versions) error {
	for _, c := range versions {
		if c.Foreign || !c.IsDisposable() {
			return nil
		}
		record, err := vv.records.Record(c)
		if err != nil || hasUntracked(record.Files) {
			return err
		}
	}
	for _, c := range versions {
		if err := vv.dispose(ctx, inv, c); err != nil {
			return err
		}
	}
	return nil
}

// hasUntracked reports whether a seed has files that the next checkout may lack, such as uploads.
func hasUntracked(files seed.Files) bool {
	for _, e := range files {
		isUntracked := e.Origin == projectfiles.Untracked || e.Origin == projectfiles.Ignored || e.NeverAdded
		if isUntracked && e.Kind != seed.Directory {
			return true
		}
	}
	return false
}

// claimEmptyProject keeps dropUnchanged from removing a project's volume without a seed before the task's container
// exists.
func (tv *taskVolumes) claimEmptyProject(ctx context.Context, m mount.Mount) error {
	if state.ProjectPath(m) == "" || state.IsSeeded(m) {
		return nil
	}
	key := seed.Key{Name: m.Source}
	if err := tv.versions.guard.lock(ctx, key); err != nil {
		return err
	}
	defer tv.versions.guard.unlock(key)
	tv.versions.guard.claim(m.Source, tv.task.Task.ID)
	return nil
}

// clearDiscards deletes the volumes of a removed stack that have the names of the task's, so that it gets new ones.
func (tv *taskVolumes) clearDiscards(ctx context.Context) error {
	for _, d := range tv.task.Discards {
		awaited, err := tv.nodeVolumes.discard(ctx, d)
		if err != nil {
			return worker.Temporary(reason.Errorf("waits until the old volume %s is removed: %s", d.Name,
				reason.Private(err.Error())))
		}
		if len(awaited) > 0 {
			return worker.Temporary(reason.Errorf("waits until the old volume %s is removed", d.Name))
		}
	}
	return nil
}
