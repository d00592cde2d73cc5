package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
)

// Finder finds this machine's CSI plugins. It looks again at each call: plugins come and go.
type Finder struct {
	// Dir is the node's directory for CSI. A plugin's socket is Dir/NAME.sock, a file or a link to one.
	Dir string
	// Engine may have managed CSI plugins. Optional.
	Engine *client.Client
	Logger *slog.Logger

	mu     sync.Mutex
	logged map[string]string // by plugin: the last problem that was logged
}

const socketSuffix = ".sock"

// list returns all plugins. One in the directory hides one of the engine's with the same name.
func (f *Finder) list(ctx context.Context) ([]Plugin, error) {
	entries, err := os.ReadDir(f.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("look for CSI plugins: %w", err)
	}
	var out []Plugin
	for _, e := range entries {
		name, is := strings.CutSuffix(e.Name(), socketSuffix)
		if !is || name == "" || e.IsDir() {
			continue
		}
		dir := filepath.Join(f.Dir, "mounts", name)
		out = append(out, Plugin{
			Name:          name,
			Socket:        filepath.Join(f.Dir, e.Name()),
			Dir:           dir,
			Host:          dir,
			HostPublished: filepath.Join(dir, "published"),
			Controller:    true,
			Node:          true,
		})
	}
	managed, err := f.managed(ctx)
	if err != nil {
		f.Logger.Debug("list the engine's CSI plugins", "err", err)
	}
	for _, m := range managed {
		if !slices.ContainsFunc(out, func(p Plugin) bool { return p.Name == m.Name }) {
			out = append(out, m)
		}
	}
	return out, nil
}

// errNoPlugin: this machine has no plugin of that name.
var errNoPlugin = errors.New("no CSI plugin")

// find returns the plugin of a name that has the service that is needed.
func (f *Finder) find(ctx context.Context, name string, hasService func(Plugin) bool) (Plugin, error) {
	list, err := f.list(ctx)
	if err != nil {
		return Plugin{}, err
	}
	name = driverName(name)
	for _, p := range list {
		if p.Name == name && hasService(p) {
			return p, nil
		}
	}
	return Plugin{}, fmt.Errorf("%w %s on this machine: its socket belongs at %s",
		errNoPlugin, name, filepath.Join(f.Dir, name+socketSuffix))
}

// describe calls all plugins with a node service at the same time, and returns what they say about this node. A plugin
// that does not answer is left out and logged.
func (f *Finder) describe(ctx context.Context) []swarm.NodeCSIInfo {
	list, err := f.list(ctx)
	if err != nil {
		f.log("", err)
		return nil
	}
	infos := make([]swarm.NodeCSIInfo, len(list))
	var wait sync.WaitGroup
	for i, p := range list {
		if !p.Node {
			continue
		}
		wait.Go(func() {
			info, err := p.describe(ctx)
			f.log(p.Name, err)
			if err == nil {
				infos[i] = info
			}
		})
	}
	wait.Wait()
	infos = slices.DeleteFunc(infos, func(i swarm.NodeCSIInfo) bool { return i.PluginName == "" })
	slices.SortFunc(infos, func(a, b swarm.NodeCSIInfo) int { return strings.Compare(a.PluginName, b.PluginName) })
	return infos
}

// log logs a plugin's problem once, and logs its recovery when err is nil again.
func (f *Finder) log(name string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.logged[name] == text {
		return
	}
	if f.logged == nil {
		f.logged = map[string]string{}
	}
	f.logged[name] = text
	if err != nil {
		f.Logger.Warn("CSI plugin cannot be used", "plugin", name, "err", err)
		return
	}
	f.Logger.Info("CSI plugin can be used again", "plugin", name)
}

const (
	// engineTimeout bounds the calls that list the engine's plugins.
	engineTimeout = 30 * time.Second
	// managedDir is where Docker's CSI plugins mount volumes, in their own file system.
	managedDir = "/data"
)

// managed lists the engine's CSI plugins that are enabled. Docker has their sockets beside its own.
func (f *Finder) managed(ctx context.Context) ([]Plugin, error) {
	if f.Engine == nil {
		return nil, nil
	}
	socket, local := strings.CutPrefix(f.Engine.DaemonHost(), "unix://")
	if !local {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	list, err := f.Engine.PluginList(ctx, filters.NewArgs(filters.Arg("enabled", "true")))
	if err != nil {
		return nil, fmt.Errorf("list plugins: %w", err)
	}
	var out []Plugin
	for _, p := range list {
		found := Plugin{Name: driverName(p.Name), Dir: managedDir}
		for _, t := range p.Config.Interface.Types {
			found.Controller = found.Controller || t.Capability == "csicontroller"
			found.Node = found.Node || t.Capability == "csinode"
		}
		if !found.Controller && !found.Node {
			continue
		}
		info, err := f.Engine.Info(ctx)
		if err != nil {
			return nil, fmt.Errorf("find the directory of plugin %s: %w", p.Name, err)
		}
		found.Socket = filepath.Join(strings.TrimSuffix(socket, ".sock"), "plugins", p.ID, p.Config.Interface.Socket)
		home := filepath.Join(info.DockerRootDir, "plugins", p.ID)
		found.Host = hostPath(home, p.Config.PropagatedMount, managedDir)
		found.HostPublished = hostPath(home, p.Config.PropagatedMount, managedDir+"/published")
		out = append(out, found)
	}
	return out, nil
}

// hostPath is the machine's path to a directory inside of a managed plugin. home is the plugin's directory on the
// machine. propagated is the directory inside of the plugin whose mounts the machine sees, if it has one.
func hostPath(home, propagated, inside string) string {
	if below, err := filepath.Rel(propagated, inside); err == nil && propagated != "" && filepath.IsLocal(below) {
		return filepath.Join(home, "propagated-mount", below)
	}
	return filepath.Join(home, "rootfs", inside)
}
