package executor

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// labelAnonymous is the label of newer engines on volumes with a random name.
const labelAnonymous = "com.docker.volume.anonymous"

// randomName matches the names that engines give to volumes without one.
var randomName = lazyregexp.New(`^[0-9a-f]{64}$`)

func anonymous(v *volume.Volume) bool {
	_, marked := v.Labels[labelAnonymous]
	return marked || randomName.MatchString(v.Name)
}

// engineVolumes manages the engine's volumes under the engine's own names, and knows which of them belong to this node.
type engineVolumes struct {
	api         *client.Client
	owner       identity
	log         *slog.Logger
	beingFilled func() []string // Config.Incomplete
	onChange    func()          // Config.VolumesChanged

	adopted sync.Map // CreatedAt by name, for volumes of other nodes that now count as this node's
	sizes   sizeCache
	recent  mounterCache
}

// volumeUser is a container that uses a volume.
type volumeUser struct {
	container string // its name
	running   bool
	works     bool   // it runs, is paused or is that of a files task, and is none of the node's helpers
	service   string // "" if it is not a task of this node
	slot      int
	labels    map[string]string // nil if it is not a task of this node
	summary   container.Summary
}

// String returns the user's entry in state.EngineVolume.UsedBy. Managers parse the suffix, so it must not change.
func (u volumeUser) String() string {
	if u.running {
		return u.container
	}
	return u.container + " (stopped)"
}

// list lists the engine's volumes, and which containers use each: this node's tasks first, then running
// containers, then the newest.
func (ev *engineVolumes) list(
	ctx context.Context, mounters listContainers,
) ([]*volume.Volume, map[string][]volumeUser, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	hidden := ev.incomplete()
	list, err := ev.api.VolumeList(ctx, volume.ListOptions{})
	if err != nil {
		return nil, nil, wrap("list volumes", err)
	}
	hidden = append(hidden, ev.incomplete()...)
	list.Volumes = slices.DeleteFunc(list.Volumes, func(v *volume.Volume) bool {
		return slices.Contains(hidden, v.Name)
	})
	containers, err := mounters(ctx)
	if err != nil {
		return nil, nil, err
	}
	used := map[string][]volumeUser{}
	for _, c := range containers {
		u := volumeUser{container: nameOf(c), running: c.State == container.StateRunning, summary: c}
		u.works = (u.running || c.State == container.StatePaused) && !strings.Contains(c.Image, SandboxRepository)
		if ev.owner.owns(c.Labels, c.Labels[state.LabelTask]) {
			u.service = c.Labels["com.docker.swarm.service.name"]
			u.slot = slotOf(c.Labels["com.docker.swarm.task.name"], u.service)
			u.labels = c.Labels
			u.works = u.works || isForFiles(c)
		}
		for _, m := range c.Mounts {
			if m.Type == mount.TypeVolume && m.Name != "" {
				used[m.Name] = append(used[m.Name], u)
			}
		}
	}
	order := func(u volumeUser) int {
		n := 0
		if u.service == "" {
			n = 2
		}
		if !u.running {
			n++
		}
		return n
	}
	for _, u := range used {
		slices.SortStableFunc(u, func(a, b volumeUser) int { return cmp.Compare(order(a), order(b)) })
	}
	slices.SortFunc(list.Volumes, func(a, b *volume.Volume) int { return cmp.Compare(a.Name, b.Name) })
	return list.Volumes, used, nil
}

// listContainers is mounters or recentMounters.
type listContainers func(context.Context) ([]container.Summary, error)

// mounters returns the containers that mount a volume, the newest first.
func (ev *engineVolumes) mounters(ctx context.Context) ([]container.Summary, error) {
	all, err := ev.api.ContainerList(ctx, container.ListOptions{All: true})
	if err != nil {
		return nil, wrap("list containers", err)
	}

	var mounters []container.Summary
	for _, c := range all {
		if slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Type == mount.TypeVolume }) {
			mounters = append(mounters, c)
		}
	}
	return mounters, nil
}

// recentMounters is mounters, but may be a moment behind the engine. The result is shared.
func (ev *engineVolumes) recentMounters(ctx context.Context) ([]container.Summary, error) {
	return ev.recent.get(ctx, ev.mounters)
}

// incomplete returns the names of the volumes that are being filled.
func (ev *engineVolumes) incomplete() []string {
	if ev.beingFilled == nil {
		return nil
	}
	return ev.beingFilled()
}

func (ev *engineVolumes) checkComplete(name string) error {
	if slices.Contains(ev.incomplete(), name) {
		return worker.Temporary(reason.Errorf("waits until volume %s has been filled", name))
	}
	return nil
}

// isForeign reports whether another node created a volume: several nodes may share one engine, for tests. The other
// node may also be this machine under an earlier name, so a user can transfer the volume to this node with
// CreateVolume.
func (ev *engineVolumes) isForeign(v *volume.Volume) bool {
	if created, ok := ev.adopted.Load(v.Name); ok && created == v.CreatedAt {
		return false
	}
	host, marked := v.Labels[state.LabelHost]
	return marked && host != ev.owner.hostname && v.Labels[state.LabelNode] != ev.owner.nodeID
}

// adopt makes a volume that another node has created count as this node's.
func (ev *engineVolumes) adopt(v *volume.Volume) { ev.adopted.Store(v.Name, v.CreatedAt) }

// latestSizes returns the sizes of the last measurement, and begins another if one is due.
func (ev *engineVolumes) latestSizes(ctx context.Context) measuredSizes {
	return ev.sizes.get(ctx, ev.measure)
}

// measure returns the sizes of volumes, if the engine knows them. They are only informative.
func (ev *engineVolumes) measure(ctx context.Context) map[string]uint64 {
	sizes := map[string]uint64{}
	usage, err := ev.api.DiskUsage(ctx, types.DiskUsageOptions{Types: []types.DiskUsageObject{types.VolumeObject}})
	if err != nil {
		ev.log.Debug("ask for the sizes of volumes", "err", err)
	}
	for _, v := range usage.Volumes {
		if v.UsageData != nil && v.UsageData.Size >= 0 {
			sizes[v.Name] = uint64(v.UsageData.Size)
		}
	}
	return sizes
}

func (ev *engineVolumes) changed() {
	ev.recent.forget()
	if ev.onChange != nil {
		ev.onChange()
	}
}

// removeContent removes the leftover volumes with a task's secrets and configs. After its own restart, an engine keeps
// the volumes of containers that had ended before, even if it is asked to remove them with the container.
func (ev *engineVolumes) removeContent(ctx context.Context, taskID string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := ev.owner.filter()
	f.Add("label", state.LabelTask+"="+taskID)
	left, err := ev.api.VolumeList(ctx, volume.ListOptions{Filters: f})
	if err != nil {
		return wrap("list volumes", err)
	}
	for _, v := range left.Volumes {
		if !ev.owner.owns(v.Labels, taskID) { // Podman matches any label of the filter, not all
			continue
		}
		if err := ev.api.VolumeRemove(ctx, v.Name, false); err != nil && !cerrdefs.IsNotFound(err) {
			return wrap("remove the volume of secrets and configs", err)
		}
	}
	return nil
}

// createIncomplete implements Helpers.CreateIncomplete.
func (ev *engineVolumes) createIncomplete(
	ctx context.Context, name string, labels map[string]string,
) (volume.Volume, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ev.owner.labelVolume(labels)
	v, err := ev.api.VolumeCreate(ctx, volume.CreateOptions{Name: name, Labels: labels})
	return v, wrap("create volume "+name, err)
}

// slotOf returns the slot in a task's name, SERVICE.SLOT.ID; 0 for a global service.
func slotOf(task, service string) int {
	place, _, _ := strings.Cut(strings.TrimPrefix(task, service+"."), ".")
	slot, _ := strconv.Atoi(place)
	return slot
}
