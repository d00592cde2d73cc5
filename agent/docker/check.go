package docker

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/image"
	"github.com/meshswarm/meshswarm/agent/internal/binds"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Check says which paths this node has, and which options of tasks it would refuse.
func (e *Executor) Check(ctx context.Context, check state.NodeCheck) (found state.NodeFindings, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	info, err := e.engine(ctx)
	if err != nil {
		return found, err
	}
	found.Paths = map[string]state.PathInfo{}
	for _, path := range check.Paths {
		if found.Paths[path], err = e.pathInfo(ctx, path, info); err != nil {
			return found, err
		}
	}
	found.RangeAccount = info.rangeAccount()
	if found.RangeAccount != 0 {
		found.ImageUsers = e.imageUsers(ctx, check.Images)
	}
	if found.Directories, err = e.directories.withData(); err != nil {
		return found, err
	}
	found.ChangedFiles = e.findChangedFiles(ctx, check.Volumes)
	plugins := append(e.plugins(ctx, info.Info), e.builtinPlugins(info)...)
	for _, t := range check.Tasks {
		found.Tasks = append(found.Tasks, obstacles(&t, info, plugins))
	}
	return found, nil
}

// rangeAccount returns the UID of the account, if it runs the built-in engine with a range of IDs, and otherwise 0.
func (e Engine) rangeAccount() int {
	for _, status := range e.DriverStatus {
		if status[0] == binds.RangeStatus {
			uid, _ := strconv.Atoi(status[1])
			return uid
		}
	}
	return 0
}

// imageUsers returns the users of those images that the engine has and can describe.
func (e *Executor) imageUsers(ctx context.Context, names []string) map[string]string {
	users := map[string]string{}
	for _, name := range names {
		found, err := e.lookupImage(ctx, image.Name(name))
		if err != nil || found.name == "" {
			continue
		}
		if config, err := e.imageConfig(ctx, found.name); err == nil {
			users[name] = config.User
		}
	}
	return users
}

func (e *Executor) pathInfo(ctx context.Context, path string, info Engine) (state.PathInfo, error) {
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
		exists, err := e.engineHas(ctx, path)
		return state.PathInfo{Exists: exists, Creatable: !exists}, err
	}
	return state.PathInfo{Creatable: true}, nil
}

// engineHas asks an engine that has more rights than the node for a path: it creates no container with a missing one.
func (e *Executor) engineHas(ctx context.Context, path string) (bool, error) {
	name, err := e.ensureSandboxImage(ctx)
	if err != nil {
		return false, err
	}
	made, err := e.api.ContainerCreate(ctx,
		&container.Config{Image: name, Entrypoint: []string{"/none"}, Labels: Labels(e.cfg.SwarmID, e.cfg.NodeID)},
		&container.HostConfig{NetworkMode: "none", Mounts: []mount.Mount{
			{Type: mount.TypeBind, Source: path, Target: "/path", ReadOnly: true},
		}}, nil, nil, "")
	switch {
	case err == nil:
		return true, e.removeContainer(context.WithoutCancel(ctx), made.ID)
	case isMissingSource(err):
		return false, nil
	}
	return false, wrap("look for "+path, err)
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
		return name != "" && name != "none" && name != "local" &&
			!slices.ContainsFunc(plugins, func(p swarm.PluginDescription) bool {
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
		add(info.Builtin() && len(d.Options) > 0 && d.Options["type"] != "tmpfs" && d.Options["type"] != "ramfs",
			state.LacksVolumeOptions, m.Source)
	}
	node := swarm.NodeDescription{Engine: swarm.EngineDescription{Plugins: plugins}}
	return append(all, state.LoweredUlimits(t, &node)...)
}
