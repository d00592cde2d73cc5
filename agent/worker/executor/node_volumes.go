package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
)

// LabelForkOf marks a fork: a volume with data that was set aside, such as a former holder's files after a failover.
// Its value is the name of the original. A fork is only removed when a user asks for it by name.
const LabelForkOf = state.LabelForkOf

// RenameOption is a driver option for creating a volume in the built-in engine. Its value names an existing volume,
// which the engine renames instead of creating an empty one.
const RenameOption = "meshswarm.rename-from"

// maxPathText is the longest path that the leader accepts.
const maxPathText = 512

// nodeVolumes is the node's volumes as users and the leader see them: by the swarm's names, each as one volume however
// many versions it has.
type nodeVolumes struct {
	engine        *engineClient
	owner         identity
	log           *slog.Logger
	containers    *containers
	directories   *directories.Record
	engineVolumes *engineVolumes
	versions      *volumeVersions
	removing      func(name string) (done func()) // Config.Removing

	discarding sync.Mutex
}

// withUsers lists the volumes by the names that the swarm knows, and which containers use each.
func (nv *nodeVolumes) withUsers(ctx context.Context) ([]*volume.Volume, map[string][]volumeUser, error) {
	inv, err := nv.versions.inventory(ctx)
	if err != nil {
		return nil, nil, err
	}
	volumes, users := inv.public()
	return volumes, users, nil
}

// list implements Executor.Volumes.
func (nv *nodeVolumes) list(ctx context.Context) ([]state.EngineVolume, error) {
	all, used, err := nv.withUsers(ctx)
	if err != nil {
		return nil, err
	}
	out := []state.EngineVolume{}
	for _, v := range all {
		holdsContent := anonymous(v) && v.Labels[state.LabelTask] != ""
		if holdsContent || nv.engineVolumes.isForeign(v) {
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

// addSizes implements Executor.AddVolumeSizes.
func (nv *nodeVolumes) addSizes(ctx context.Context, list []state.EngineVolume) error {
	if len(list) == 0 {
		return nil
	}
	sizes := nv.engineVolumes.latestSizes(ctx)
	inv, err := nv.versions.inventory(ctx)
	if err != nil {
		return err
	}
	for i := range list {
		v, inEngine := &list[i], list[i].Name
		if c := inv.named(v.Name); c != nil {
			inEngine = c.Volume
		}
		size, measured := sizes.bytes[inEngine]
		created, _ := time.Parse(time.RFC3339, v.CreatedAt)
		// A volume that is newer than the measurement merely has the same name as the measured one.
		if measured && !created.After(sizes.at) {
			v.UsageData = &volume.UsageData{Size: int64(size), RefCount: int64(len(v.UsedBy))}
		}
	}
	return nil
}

// withData implements Executor.DataVolumes.
func (nv *nodeVolumes) withData(ctx context.Context) ([]state.Volume, error) {
	inv, err := nv.versions.settledInventory(ctx)
	if err != nil {
		return nil, err
	}
	if err := nv.versions.forgetRemoved(ctx, inv); err != nil {
		nv.log.Warn("remove the records of volumes that are gone", "err", err)
	}
	all, used := inv.public()
	out := []state.Volume{}
	for _, v := range all {
		if !isOnOwnDisk(v) || anonymous(v) {
			continue
		}
		d := state.Volume{Name: v.Name, Service: v.Labels[state.LabelService]}
		d.Slot, _ = strconv.Atoi(v.Labels[state.LabelSlot])
		if _, marked := v.Labels[state.LabelHost]; !marked || nv.engineVolumes.isForeign(v) {
			switch u := used[v.Name]; {
			case len(u) > 0 && u[0].service != "":
				d.Service, d.Slot = u[0].service, u[0].slot
			case marked:
				continue
			default:
				d.Service, d.Slot = "", state.Unclaimed
			}
		}
		if stack := state.VolumeCreator(v, nv.owner.swarmID); isReportable(stack) && !nv.engineVolumes.isForeign(v) {
			d.Stack, d.ID = stack, v.Labels[state.LabelVolumeID]
		}
		if at, err := time.Parse(time.RFC3339, v.CreatedAt); err == nil {
			d.Created = at.UTC()
		}
		if c := inv.named(v.Name); c != nil {
			d.Unchanged = c.HoldsNoData() && !c.Foreign
			if c.Changed && c.Of.Name == v.Name {
				d.Seed = c.SeedID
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

// isReportable reports whether the leader accepts the name of a stack, which a label can make anything.
func isReportable(stack string) bool {
	return stack != "" && len(stack) <= maxPathText && !strings.ContainsFunc(stack, unicode.IsControl)
}

// isOnOwnDisk reports whether a volume is a plain directory of the engine, and not a mount of something else.
func isOnOwnDisk(v *volume.Volume) bool {
	return v.Driver == "local" && v.Options["device"] == "" && v.Options["type"] == ""
}

// dataPaths implements Executor.DataPaths.
func (nv *nodeVolumes) dataPaths(ctx context.Context) ([]state.DataPath, error) {
	dirs, unread := nv.directories.Paths()
	inv, err := nv.versions.settledInventory(ctx)
	if err := cmp.Or(unread, err); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	running, err := nv.engine.api.ContainerList(ctx, container.ListOptions{Filters: nv.owner.filter()})
	if err != nil {
		return nil, wrap("list containers", err)
	}
	dropped := map[string]state.DataPath{}
	for _, c := range running {
		service := c.Labels["com.docker.swarm.service.name"]
		isOwn := nv.owner.owns(c.Labels, c.Labels[state.LabelTask])
		if !isOwn || service == "" || c.Labels[state.LabelSandbox] != "" {
			continue
		}
		for _, m := range c.Mounts {
			isDropped := m.RW && randomName.MatchString(m.Name) && inv.versions[m.Name] == nil
			if isDropped {
				dropped[service+m.Destination] =
					state.DataPath{Kind: state.PathDropped, Path: m.Destination, Service: service}
			}
		}
	}
	all := slices.Concat(dirs, inv.paths())
	for _, key := range slices.Sorted(maps.Keys(dropped)) {
		all = append(all, dropped[key])
	}
	all = slices.DeleteFunc(all, func(p state.DataPath) bool {
		return len(p.Path) > maxPathText || strings.ContainsFunc(p.Path, unicode.IsControl)
	})
	return all[:min(len(all), state.MaxVolumes)], nil
}

// create implements Executor.CreateVolume.
func (nv *nodeVolumes) create(ctx context.Context, o volume.CreateOptions) (state.EngineVolume, error) {
	o.Labels = maps.Clone(o.Labels)
	if o.Labels == nil {
		o.Labels = map[string]string{}
	}
	nv.owner.labelVolume(o.Labels)
	name := o.Name
	inEngine, err := nv.versions.engineName(ctx, name)
	if err != nil {
		return state.EngineVolume{}, err
	}
	o.Name = inEngine
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := nv.engine.createVolume(ctx, o)
	if err == nil && nv.engineVolumes.isForeign(&v) {
		nv.engineVolumes.adopt(&v)
	}
	nv.engineVolumes.changed()
	v.Name = cmp.Or(name, v.Name)
	return state.EngineVolume{Volume: v}, wrap("create volume", err)
}

// rename implements Executor.RenameVolume.
func (nv *nodeVolumes) rename(ctx context.Context, from, to string, labels map[string]string) error {
	if info, err := nv.engine.info(ctx); err != nil || !info.Builtin() {
		return cmp.Or(err, errors.ErrUnsupported)
	}
	if err := nv.free(ctx, from, true); err != nil {
		return err
	}
	inEngine, err := nv.versions.engineName(ctx, from)
	if err != nil {
		return err
	}
	defer nv.removing(from)()
	_, err = nv.create(ctx,
		volume.CreateOptions{Name: to, Labels: labels, DriverOpts: map[string]string{RenameOption: inEngine}})
	return err
}

// remove implements Executor.RemoveVolume.
func (nv *nodeVolumes) remove(ctx context.Context, name string, force bool) error {
	if err := nv.free(ctx, name, force); err != nil {
		return err
	}
	defer nv.engineVolumes.changed()
	defer nv.removing(name)()
	return nv.versions.removeNamed(ctx, name, force)
}

// free returns nil if the volume is this node's, and no container uses it any more. With force, it first removes the
// volume's containers if all of them belong to ended tasks.
func (nv *nodeVolumes) free(ctx context.Context, name string, force bool) error {
	all, used, err := nv.withUsers(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(v *volume.Volume) bool { return v.Name == name })
	switch {
	case i < 0 || nv.engineVolumes.isForeign(all[i]):
		return fmt.Errorf("no such volume: %s", name)
	case slices.ContainsFunc(used[name], func(u volumeUser) bool { return !force || u.running || u.service == "" }):
		return fmt.Errorf("volume %s is in use by %s", name, usersText(used[name]))
	}
	for _, u := range used[name] {
		if err := nv.containers.keepLog(ctx, u.summary); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, u := range used[name] {
		// Nothing would remove the task's own unnamed volumes later.
		options := container.RemoveOptions{RemoveVolumes: !anonymous(all[i]) && !nv.versions.hasAdopted(u.summary)}
		err := nv.engine.api.ContainerRemove(ctx, u.container, options)
		if err != nil && !cerrdefs.IsNotFound(err) {
			return wrap("remove container "+u.container, err)
		}
	}
	return nil
}

// prune implements Executor.PruneVolumes.
func (nv *nodeVolumes) prune(
	ctx context.Context, all bool, keep []string, matches func(*volume.Volume) bool,
) (removed []state.EngineVolume, reclaimed uint64, _ error) {
	inv, err := nv.versions.inventory(ctx)
	if err != nil {
		return nil, 0, err
	}
	list, used := inv.public()
	measuring, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	sizes := nv.engineVolumes.measure(measuring)
	for _, v := range list {
		if v.Driver != "local" || len(used[v.Name]) > 0 || nv.engineVolumes.isForeign(v) {
			continue
		}
		isProtected := slices.Contains(keep, v.Name) || v.Labels[LabelForkOf] != ""
		if isProtected || !matches(v) {
			continue
		}
		gone := true
		if all || anonymous(v) {
			done := nv.removing(v.Name)
			err = nv.versions.removeNamed(ctx, v.Name, false)
			done()
		} else {
			gone, err = nv.versions.removeUnused(ctx, inv.named(v.Name))
		}
		if err != nil {
			nv.log.Warn("prune a volume", "volume", v.Name, "err", err)
		}
		if err != nil || !gone {
			continue
		}
		removed = append(removed, state.EngineVolume{Volume: *v})
		reclaimed += freedBytes(inv, v.Name, sizes)
	}
	nv.engineVolumes.changed()
	return removed, reclaimed, nil
}

// freedBytes returns the size of what volumeVersions.removeNamed removes for a volume. name is the swarm's name for it,
// while the keys of sizes are the engine's names.
func freedBytes(inv *inventory, name string, sizes map[string]uint64) (sum uint64) {
	c := inv.named(name)
	if c == nil {
		return sizes[name]
	}
	for _, part := range inv.parts(c) {
		if part == c || !part.Changed {
			sum += sizes[part.Volume]
		}
	}
	return sum
}

// checkIdle implements Executor.VolumeIdle.
func (nv *nodeVolumes) checkIdle(ctx context.Context, name string) error {
	inEngine, err := nv.versions.engineName(ctx, name)
	if err != nil {
		return err
	}
	user, err := nv.containers.runningUser(ctx, inEngine)
	if user != "" {
		return fmt.Errorf("volume %s is in use by %s", name, user)
	}
	return err
}

// makeRoom implements Helpers.MakeRoom.
func (nv *nodeVolumes) makeRoom(ctx context.Context, name string) error {
	c, err := nv.versions.named(ctx, name)
	if c == nil || c.Foreign || c.Changed {
		return err
	}
	return nv.versions.withLocked(ctx, []seed.Key{c.Of}, func(inv *inventory) error {
		all := inv.of(c.Of)
		if slices.ContainsFunc(all, func(c *seed.Version) bool { return !c.IsDisposable() }) {
			return nil
		}
		if err := nv.free(ctx, name, true); err != nil {
			return fmt.Errorf("replace the unchanged volume: %w", err)
		}
		for _, c := range all {
			if err := nv.versions.dispose(ctx, inv, c); err != nil {
				return err
			}
		}
		return nil
	})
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
