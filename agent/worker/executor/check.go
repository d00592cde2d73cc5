package executor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/engine/binds"
	"github.com/meshswarm/meshswarm/state"
)

// checker answers a dry run's questions about this node: which paths exist, and what would keep tasks from starting.
type checker struct {
	engine      *engineClient
	images      *imageFetcher
	helpers     *helperContainers
	directories *directories.Record
	versions    *volumeVersions
}

// check implements Executor.Check.
func (ch *checker) check(ctx context.Context, check state.NodeCheck) (found state.NodeFindings, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := ch.engine.info(ctx)
	if err != nil {
		return found, err
	}
	found.Paths = map[string]state.PathInfo{}
	for _, path := range check.Paths {
		if found.Paths[path], err = ch.pathInfo(ctx, path, info); err != nil {
			return found, err
		}
	}
	found.Devices, found.BlockedDevices = info.checkDevices(check.Devices)
	found.RangeAccount = info.rangeAccount()
	if found.RangeAccount != 0 {
		found.ImageUsers = ch.imageUsers(ctx, check.Images)
	}
	if found.Directories, err = ch.directories.Paths(); err != nil {
		return found, err
	}
	if err := ch.versions.describeVolumes(ctx, check.Volumes, &found); err != nil {
		return found, err
	}
	plugins := append(ch.engine.plugins(ctx, info.Info), ch.engine.builtinPlugins(info)...)
	for _, t := range check.Tasks {
		found.Tasks = append(found.Tasks, obstacles(&t, info, plugins))
	}
	return found, nil
}

// rangeAccount returns the UID of the node's account if this is the built-in engine and it maps a range of subordinate
// IDs. Otherwise it returns 0.
func (e Engine) rangeAccount() int {
	for _, status := range e.DriverStatus {
		if status[0] == binds.RangeStatus {
			uid, _ := strconv.Atoi(status[1])
			return uid
		}
	}
	return 0
}

// imageUsers returns the USER of each image, by name. It skips images that the engine lacks or cannot inspect.
func (ch *checker) imageUsers(ctx context.Context, names []string) map[string]string {
	users := map[string]string{}
	for _, name := range names {
		found, err := ch.images.lookup(ctx, imagecopy.Name(name))
		if err != nil || found.name == "" {
			continue
		}
		if config, err := ch.engine.imageConfig(ctx, found.name); err == nil {
			users[name] = config.User
		}
	}
	return users
}

// pathInfo reports whether the source of a bind mount exists, and otherwise whether the engine could create it.
func (ch *checker) pathInfo(ctx context.Context, path string, info Engine) (state.PathInfo, error) {
	ownRights := info.Builtin() || hasSecurityOption(info.Info, "rootless")
	switch _, err := os.Stat(path); {
	case !filepath.IsAbs(path):
		return state.PathInfo{}, nil
	case err == nil:
		filled, err := hasEntries(path)
		found := state.PathInfo{Exists: true, Empty: err == nil && !filled}
		if info.rangeAccount() != 0 {
			found.ClosedToWriters = binds.Use{Writes: true}.AnyClosed(path)
			found.ClosedToReaders = found.ClosedToWriters && binds.Use{}.AnyClosed(path)
		}
		return found, nil
	case ownRights:
		parent := path
		for !visible(parent) {
			parent = filepath.Dir(parent)
		}
		return state.PathInfo{Creatable: unix.Access(parent+"/", unix.W_OK|unix.X_OK) == nil}, nil
	case errors.Is(err, fs.ErrPermission):
		exists, err := ch.helpers.engineHas(ctx, path)
		return state.PathInfo{Exists: exists, Creatable: !exists}, err
	}
	return state.PathInfo{Creatable: true}, nil
}

// obstacles returns the options for which an engine with these plugins would not start a task, and the ulimits
// that it would lower.
func obstacles(t *swarm.TaskSpec, info Engine, plugins []swarm.PluginDescription) (all []state.Obstacle) {
	add := func(lacks bool, kind state.ObstacleKind, name string) {
		if lacks {
			all = append(all, state.Obstacle{Kind: kind, Name: name})
		}
	}
	lacksPlugin := func(kind, name string) bool {
		if name == "" || name == "none" || (kind == "Volume" && name == "local") {
			return false
		}
		return !slices.ContainsFunc(plugins, func(p swarm.PluginDescription) bool {
			return p.Type == kind && (p.Name == name || p.Name == name+":latest")
		})
	}
	for _, l := range state.LimitsOf(t.Resources) {
		add(slices.Contains(missingLimits(info.Info), l), state.LacksLimit, string(l))
	}
	if d := t.LogDriver; d != nil && len(info.Plugins.Log) > 0 {
		add(lacksPlugin("Log", d.Name), state.LacksLogDriver, d.Name)
	}
	if t.ContainerSpec == nil {
		return all
	}
	add(info.Builtin() && state.OwnNetworkOf(t) == network.NetworkBridge, state.LacksBridge, "")
	for _, m := range t.ContainerSpec.Mounts {
		if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
			continue
		}
		d := m.VolumeOptions.DriverConfig
		add(lacksPlugin("Volume", d.Name), state.LacksVolumeDriver, d.Name)
		inMemory := d.Options["type"] == "tmpfs" || d.Options["type"] == "ramfs"
		add(info.Builtin() && len(d.Options) > 0 && !inMemory, state.LacksVolumeOptions, m.Source)
	}
	node := swarm.NodeDescription{Engine: swarm.EngineDescription{Plugins: plugins}}
	return append(all, state.LoweredUlimits(t, &node)...)
}
