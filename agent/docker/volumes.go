package docker

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/task"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// labelAnonymous is the label of newer engines on volumes with a random name.
const labelAnonymous = "com.docker.volume.anonymous"

// randomName matches the names that engines give to volumes without one.
var randomName = regexp.MustCompile(`^[0-9a-f]{64}$`)

func anonymous(v *volume.Volume) bool {
	_, marked := v.Labels[labelAnonymous]
	return marked || randomName.MatchString(v.Name)
}

// taskVolumes prepares the volumes of one task, before its container is created.
type taskVolumes struct {
	e     *Executor
	task  *state.AssignedTask
	image engineImage
	log   *slog.Logger
}

// prepare makes the places ready where the task writes, and returns the spec with its kept volumes.
func (tv *taskVolumes) prepare(ctx context.Context, spec *swarm.ContainerSpec) (*swarm.ContainerSpec, error) {
	with := *spec // the sandbox is being attached meanwhile
	if err := tv.e.directories.note(&tv.task.Task, spec); err != nil {
		return nil, fmt.Errorf("record the directories of its bind mounts: %w", err)
	}
	if err := tv.mountCopies(ctx, &with); err != nil {
		return nil, err
	}
	if err := tv.keepUnnamed(ctx, &with); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := tv.createNamed(ctx, &with); err != nil {
		return nil, err
	}
	if err := tv.prepareProject(ctx, &with); err != nil {
		return nil, err
	}
	return &with, tv.bindSubpaths(ctx, &with)
}

// createNamed creates the task's named volumes, if they do not exist, with labels for their owner.
func (tv *taskVolumes) createNamed(ctx context.Context, spec *swarm.ContainerSpec) error {
	made := false
	for _, m := range spec.Mounts {
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}
		o := volume.CreateOptions{Name: m.Source, Labels: map[string]string{}}
		if v := m.VolumeOptions; v != nil {
			maps.Copy(o.Labels, v.Labels)
			if v.DriverConfig != nil {
				o.Driver, o.DriverOpts = v.DriverConfig.Name, v.DriverConfig.Options
			}
		}
		o.Labels[state.LabelService] = tv.task.Task.ServiceName
		o.Labels[state.LabelSlot] = strconv.Itoa(tv.task.Task.Slot)
		tv.e.labelVolume(o.Labels)
		// A copy marks its volume before it creates it, and removes the mark last: so the task looks before and after.
		if err := tv.e.checkComplete(m.Source); err != nil {
			return err
		}
		if _, err := tv.e.api.VolumeCreate(ctx, o); err != nil {
			return wrap("create volume "+m.Source, err)
		}
		if err := tv.e.checkComplete(m.Source); err != nil {
			return err
		}
		made = true
	}
	if made {
		tv.e.volumesChanged()
	}
	return nil
}

// createIdle creates a container of the task's image that is never started.
func (tv *taskVolumes) createIdle(ctx context.Context, user string, m []mount.Mount) (container.CreateResponse, error) {
	labels := Labels(tv.e.cfg.SwarmID, tv.e.cfg.NodeID)
	labels[state.LabelTask] = tv.task.Task.ID // so it goes with the task at the latest
	return tv.e.api.ContainerCreate(ctx,
		&container.Config{Image: tv.image.name, Entrypoint: []string{"/none"}, User: user, Labels: labels},
		&container.HostConfig{NetworkMode: "none", Mounts: m}, nil, nil, "")
}

// incomplete returns the names of the volumes that are being filled.
func (e *Executor) incomplete() []string {
	if e.cfg.Incomplete == nil {
		return nil
	}
	return e.cfg.Incomplete()
}

func (e *Executor) checkComplete(name string) error {
	if slices.Contains(e.incomplete(), name) {
		return task.Temporary(reason.Errorf("waits until volume %s has been filled", name))
	}
	return nil
}

// labelVolume adds the labels of this node's volumes.
func (e *Executor) labelVolume(labels map[string]string) {
	labels[state.LabelSwarm], labels[state.LabelNode] = e.cfg.SwarmID, e.cfg.NodeID
	labels[state.LabelHost] = e.cfg.Hostname
}

// foreign reports whether another node created a volume: several nodes may share one engine, for tests. A user
// can give it to this node with CreateVolume, because that may be the same machine with another name.
func (e *Executor) foreign(v *volume.Volume) bool {
	if created, ok := e.adopted.Load(v.Name); ok && created == v.CreatedAt {
		return false
	}
	host, marked := v.Labels[state.LabelHost]
	return marked && host != e.cfg.Hostname && v.Labels[state.LabelNode] != e.cfg.NodeID
}

// DataVolumes lists the named volumes with data of services on this node's own disk, by name: those that were created
// for tasks or by CreateVolume, others that tasks use, and the rest as state.Unclaimed. Of more than state.MaxVolumes,
// the unclaimed and then the oldest are left out.
func (e *Executor) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	inv, err := e.settledInventory(ctx)
	if err != nil {
		return nil, err
	}
	if err := e.forgetRemoved(ctx, inv); err != nil {
		e.log.Warn("remove the records of volumes that are gone", "err", err)
	}
	all, used := inv.public()
	out := []state.Volume{}
	for _, v := range all {
		if v.Driver != "local" || v.Options["device"] != "" || v.Options["type"] != "" || anonymous(v) {
			continue
		}
		d := state.Volume{Name: v.Name, Service: v.Labels[state.LabelService]}
		d.Slot, _ = strconv.Atoi(v.Labels[state.LabelSlot])
		if _, marked := v.Labels[state.LabelHost]; !marked || e.foreign(v) {
			switch u := used[v.Name]; {
			case len(u) > 0 && u[0].service != "":
				d.Service, d.Slot = u[0].service, u[0].slot
			case marked:
				continue
			default:
				d.Service, d.Slot = "", state.Unclaimed
			}
		}
		if at, err := time.Parse(time.RFC3339, v.CreatedAt); err == nil {
			d.Created = at.UTC()
		}
		if c := inv.named(v.Name); c != nil {
			d.Unchanged = c.HoldsNoData() && !c.Foreign
			if c.Changed && c.Of.Name == v.Name {
				d.Seed = c.Version
			}
		}
		out = append(out, d)
	}
	if len(out) > state.MaxVolumes {
		slices.SortFunc(out, func(a, b state.Volume) int {
			return cmp.Or(cmp.Compare(min(b.Slot, 0), min(a.Slot, 0)), b.Created.Compare(a.Created))
		})
		out = out[:state.MaxVolumes]
	}
	slices.SortFunc(out, func(a, b state.Volume) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// volumeUser is a container that uses a volume.
type volumeUser struct {
	container string // its name
	running   bool
	works     bool   // it runs or is paused, and is none of the node's helpers
	service   string // "" if it is not a task of this node
	slot      int
	labels    map[string]string // nil if it is not a task of this node
	summary   container.Summary
}

func (u volumeUser) String() string {
	if u.running {
		return u.container
	}
	return u.container + " (stopped)"
}

// engineVolumes lists the engine's volumes, and which containers use each: this node's tasks first, then running
// containers, then the newest.
func (e *Executor) engineVolumes(ctx context.Context) ([]*volume.Volume, map[string][]volumeUser, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	hidden := e.incomplete()
	list, err := e.api.VolumeList(ctx, volume.ListOptions{})
	if err != nil {
		return nil, nil, wrap("list volumes", err)
	}
	hidden = append(hidden, e.incomplete()...)
	list.Volumes = slices.DeleteFunc(list.Volumes, func(v *volume.Volume) bool {
		return slices.Contains(hidden, v.Name)
	})
	containers, err := e.api.ContainerList(ctx, container.ListOptions{All: true}) // newest first
	if err != nil {
		return nil, nil, wrap("list containers", err)
	}
	used := map[string][]volumeUser{}
	for _, c := range containers {
		u := volumeUser{container: c.ID, running: c.State == container.StateRunning, summary: c}
		u.works = (u.running || c.State == container.StatePaused) && !strings.Contains(c.Image, SandboxRepository)
		if len(c.Names) > 0 {
			u.container = strings.TrimPrefix(c.Names[0], "/")
		}
		if e.owns(c.Labels, c.Labels[state.LabelTask]) {
			u.service = c.Labels["com.docker.swarm.service.name"]
			u.slot = slotOf(c.Labels["com.docker.swarm.task.name"], u.service)
			u.labels = c.Labels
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

// slotOf returns the slot in a task's name, SERVICE.SLOT.ID; 0 for a global service.
func slotOf(task, service string) int {
	place, _, _ := strings.Cut(strings.TrimPrefix(task, service+"."), ".")
	slot, _ := strconv.Atoi(place)
	return slot
}

func usersText(users []volumeUser) string {
	var names []string
	for _, u := range users {
		names = append(names, u.String())
	}
	if len(names) > 5 {
		names = append(names[:5], fmt.Sprintf("%d more", len(names)-5))
	}
	return strings.Join(names, ", ")
}

// Volumes lists the engine's volumes by name, except those that other nodes on the engine created, and those that
// hold the secrets and configs of tasks.
func (e *Executor) Volumes(ctx context.Context) ([]state.EngineVolume, error) {
	all, used, err := e.volumes(ctx)
	if err != nil {
		return nil, err
	}
	out := []state.EngineVolume{}
	for _, v := range all {
		if e.foreign(v) || anonymous(v) && v.Labels[state.LabelTask] != "" {
			continue
		}
		var users []string
		for _, u := range used[v.Name] {
			users = append(users, u.String())
		}
		out = append(out, state.EngineVolume{Volume: *v, UsedBy: users})
	}
	return out, nil
}

// CreateVolume creates a volume for a user. Tasks that mount a volume of this name run on this node.
func (e *Executor) CreateVolume(ctx context.Context, o volume.CreateOptions) (state.EngineVolume, error) {
	o.Labels = maps.Clone(o.Labels)
	if o.Labels == nil {
		o.Labels = map[string]string{}
	}
	e.labelVolume(o.Labels)
	name := o.Name
	inEngine, err := e.engineName(ctx, name)
	if err != nil {
		return state.EngineVolume{}, err
	}
	o.Name = inEngine
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := e.api.VolumeCreate(ctx, o)
	if err == nil && e.foreign(&v) {
		e.adopted.Store(v.Name, v.CreatedAt)
	}
	e.volumesChanged()
	v.Name = cmp.Or(name, v.Name)
	return state.EngineVolume{Volume: v}, wrap("create volume", err)
}

// RemoveVolume removes a volume. If containers use it, the error names them. With force, it first removes the
// containers if all are those of tasks that have ended. Their unnamed volumes stay: they may have data that was in no
// copy of this one.
func (e *Executor) RemoveVolume(ctx context.Context, name string, force bool) error {
	if err := e.freeVolume(ctx, name, force); err != nil {
		return err
	}
	defer e.volumesChanged()
	return e.removeNamed(ctx, name, force)
}

// freeVolume returns nil if the volume is this node's, and no container uses it any more.
func (e *Executor) freeVolume(ctx context.Context, name string, force bool) error {
	all, used, err := e.volumes(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(v *volume.Volume) bool { return v.Name == name })
	switch {
	case i < 0 || e.foreign(all[i]):
		return fmt.Errorf("no such volume: %s", name)
	case slices.ContainsFunc(used[name], func(u volumeUser) bool { return !force || u.running || u.service == "" }):
		return fmt.Errorf("volume %s is in use by %s", name, usersText(used[name]))
	}
	for _, u := range used[name] {
		if err := e.keepLog(ctx, u.summary); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, u := range used[name] {
		err := e.api.ContainerRemove(ctx, u.container, container.RemoveOptions{})
		if err != nil && !cerrdefs.IsNotFound(err) {
			return wrap("remove container "+u.container, err)
		}
	}
	return nil
}

// PruneVolumes removes the volumes of the engine's local driver that no container uses and that match. Named volumes
// are only removed with all, and forks and those in keep never. It returns the removed volumes, and their size in
// bytes if the engine reports it.
func (e *Executor) PruneVolumes(
	ctx context.Context, all bool, keep []string, matches func(*volume.Volume) bool,
) (removed []state.EngineVolume, reclaimed uint64, _ error) {
	list, used, err := e.volumes(ctx)
	if err != nil {
		return nil, 0, err
	}
	measuring, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	sizes := e.volumeSizes(measuring)
	for _, v := range list {
		if v.Driver != "local" || len(used[v.Name]) > 0 || e.foreign(v) || !all && !anonymous(v) ||
			slices.Contains(keep, v.Name) || v.Labels[LabelForkOf] != "" || !matches(v) {
			continue
		}
		if rerr := e.removeNamed(ctx, v.Name, false); rerr != nil {
			e.log.Warn("prune a volume", "volume", v.Name, "err", rerr)
			continue
		}
		removed = append(removed, state.EngineVolume{Volume: *v})
		reclaimed += sizes[v.Name]
	}
	e.volumesChanged()
	return removed, reclaimed, nil
}

// volumeSizes returns the sizes of volumes, if the engine knows them. They are only informative.
func (e *Executor) volumeSizes(ctx context.Context) map[string]uint64 {
	sizes := map[string]uint64{}
	usage, err := e.api.DiskUsage(ctx, types.DiskUsageOptions{Types: []types.DiskUsageObject{types.VolumeObject}})
	if err != nil {
		e.log.Debug("ask for the sizes of volumes", "err", err)
	}
	for _, v := range usage.Volumes {
		if v.UsageData != nil && v.UsageData.Size >= 0 {
			sizes[v.Name] = uint64(v.UsageData.Size)
		}
	}
	return sizes
}

func (e *Executor) volumesChanged() {
	if e.cfg.VolumesChanged != nil {
		e.cfg.VolumesChanged()
	}
}
