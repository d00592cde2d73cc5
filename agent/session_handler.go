package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	nodevolume "github.com/meshswarm/meshswarm/agent/volume"
	"github.com/meshswarm/meshswarm/agent/volume/csi"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/state"
)

// sessionHandler handles what the leader sends in a session: dispatch.Handler.
type sessionHandler struct {
	*dataplane.Assignments
	executor       worker.Executor
	volumes        *executor.Executor
	ledger         *nodevolume.Ledger
	sets           *nodevolume.Node
	clusterVolumes *csi.Node
	disk           *disk.Disk
}

// Logs implements dispatch.Handler.
func (h sessionHandler) Logs(ctx context.Context, req dispatch.LogRequest) (io.ReadCloser, error) {
	if _, ok := h.Get().Tasks[req.TaskID]; !ok {
		return nil, fmt.Errorf("task %s is not on this node", req.TaskID)
	}
	out, _, err := h.executor.Logs(ctx, req.TaskID, req.Options)
	if errors.Is(err, os.ErrNotExist) { // its container was removed by hand
		return io.NopCloser(strings.NewReader("")), nil
	}
	return out, err
}

// Volumes implements dispatch.Handler.
func (h sessionHandler) Volumes(
	ctx context.Context, req state.VolumeRequest,
) (out state.VolumeAnswer, err error) {
	switch req.Do {
	case state.VolumesList:
		out.Volumes, err = h.volumes.Volumes(ctx)
		if err == nil && req.Sizes {
			err = h.volumes.AddVolumeSizes(ctx, out.Volumes)
		}
	case state.VolumesCreate:
		var v state.EngineVolume
		v, err = h.volumes.CreateVolume(ctx,
			volume.CreateOptions{Name: req.Name, Driver: req.Driver, DriverOpts: req.Options, Labels: req.Labels})
		out.Volumes = []state.EngineVolume{v}
	case state.VolumesRemove:
		err = h.removeVolume(ctx, req)
	case state.VolumesPrune:
		labels := labelFilter(req.Filters)
		out.Volumes, out.Reclaimed, err = h.volumes.PruneVolumes(ctx, req.All, req.Keep,
			func(v *volume.Volume) bool { return matchLabels(labels, v.Labels) })
	case state.VolumesListStack, state.VolumesDiscard, state.VolumesDropUnchanged:
		out, err = h.volumes.StackVolumes(ctx, req)
	case state.VolumesCompare:
		out.Volumes, err = h.volumes.CompareVolume(ctx, req.Name)
	case state.VolumesRelease:
		out.Users, err = h.clusterVolumes.Release(ctx, req.Name)
	case state.VolumesResolve:
		out.Links = linkTargets(req.Paths)
	case state.VolumesInspectTasks:
		out, err = h.inspectTasks(ctx, req)
	case state.VolumesFindData:
		out.Changed, err = h.hasData(ctx, req)
	default:
		err = fmt.Errorf("this node does not know how to %q volumes: its meshswarm is another version than the "+
			"manager's", req.Do)
	}
	return out, err
}

// startSlack allows for the coarse times of files, and for engines that note a container's start just after it.
const startSlack = 50 * time.Millisecond

// inspectTasks implements state.VolumesInspectTasks.
func (h sessionHandler) inspectTasks(ctx context.Context, req state.VolumeRequest) (state.VolumeAnswer, error) {
	first, err := h.volumes.FirstStart(ctx, req.Tasks)
	answer := state.VolumeAnswer{Declared: first.Volumes}
	if err != nil || first.Started.IsZero() || len(req.Names)+len(req.Paths) == 0 {
		return answer, err
	}

	age := max(time.Since(first.Started), req.Age) + startSlack
	answer.Changed, err = h.disk.HasChanged(ctx, req.Names, req.Paths, time.Now().Add(-age))
	return answer, err
}

// creationSlack is the time within which a task's container follows a volume that was created for it.
const creationSlack = 5 * time.Second

// hasData implements state.VolumesFindData.
func (h sessionHandler) hasData(ctx context.Context, req state.VolumeRequest) (bool, error) {
	names := slices.DeleteFunc(slices.Clone(req.Names), func(name string) bool {
		return h.volumes.HasOnlySeedAndCaches(ctx, name)
	})
	if len(names)+len(req.Paths) == 0 {
		return false, nil
	}

	// What a volume had before its first task started has come from that task's image.
	first, err := h.volumes.FirstStart(ctx, req.Tasks)
	if err == nil && !first.Started.IsZero() && first.Created.Before(req.Created.Add(creationSlack)) {
		return h.disk.HasChanged(ctx, names, req.Paths, first.Started.Add(-startSlack))
	}
	return h.disk.HasFiles(ctx, names, req.Paths)
}

// linkTargets returns state.VolumeAnswer.Links.
func linkTargets(paths []string) map[string]string {
	links := map[string]string{}
	for _, path := range paths {
		if target := filesystem.Resolve(path); target != path {
			links[path] = target
		}
	}
	return links
}

// removeVolume removes a volume from the engine, or gives up a volume or a path that has vanished.
func (h sessionHandler) removeVolume(ctx context.Context, req state.VolumeRequest) error {
	if hadVanished, err := h.ledger.GiveUp(ctx, req.Name); hadVanished || err != nil {
		return err
	}
	if hadVanished, err := h.sets.GiveUpPath(ctx, req.Name); hadVanished || err != nil {
		return err
	}
	return h.volumes.RemoveVolume(ctx, req.Name, req.Force)
}

func labelFilter(in map[string][]string) filters.Args {
	f := filters.NewArgs()
	for k, values := range in {
		for _, v := range values {
			f.Add(k, v)
		}
	}
	return f
}

// matchLabels applies the filters "label" and "label!" as Docker does.
func matchLabels(f filters.Args, labels map[string]string) bool {
	return f.MatchKVList("label", labels) && (!f.Contains("label!") || !f.MatchKVList("label!", labels))
}
