package secretdriver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types"
	"github.com/docker/go-connections/tlsconfig"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// directories returns dir and the directories where Docker looks. runtime is the account's XDG_RUNTIME_DIR.
func directories(dir, runtime string) (sockets, specs []string) {
	sockets, specs = []string{dir}, []string{dir}
	if runtime != "" {
		sockets = append(sockets, filepath.Join(runtime, "docker", "plugins"))
	}
	return append(sockets, "/run/docker/plugins"), append(specs, "/etc/docker/plugins", "/usr/lib/docker/plugins")
}

// validName keeps a driver's name from being a path out of the directories.
var validName = lazyregexp.New(
	`^[a-zA-Z0-9][a-zA-Z0-9_.-]*(/[a-zA-Z0-9][a-zA-Z0-9_.-]*)*(:[a-zA-Z0-9_.-]+)?$`)

// find finds the plugin of a name: in the directories, or among the engine's.
func (d *Drivers) find(ctx context.Context, name string) (*plugin, error) {
	if !validName.MatchString(name) {
		return nil, fmt.Errorf("%q is no plugin's name", name)
	}
	if !strings.ContainsAny(name, "/:") {
		for _, dir := range d.Sockets {
			for _, path := range []string{filepath.Join(dir, name+".sock"), filepath.Join(dir, name, name+".sock")} {
				if i, err := os.Stat(path); err == nil && i.Mode()&fs.ModeSocket != 0 {
					return newPlugin("unix", path), nil
				}
			}
		}
		for _, dir := range d.Specs {
			for _, path := range []string{filepath.Join(dir, name), filepath.Join(dir, name, name)} {
				if text, err := os.ReadFile(path + ".spec"); err == nil {
					return parseSpec(strings.TrimSpace(string(text)))
				}
				if text, err := os.ReadFile(path + ".json"); err == nil {
					return parseJSON(text)
				}
			}
		}
	}
	if d.Managed != nil {
		list, err := d.Managed(ctx)
		if err != nil {
			return nil, fmt.Errorf("list the engine's plugins: %w", err)
		}
		for _, m := range list {
			if m.Name == name || m.Name == name+":latest" {
				return d.managed(m)
			}
		}
	}
	return nil, fmt.Errorf("there is no such plugin on this manager: install it on all of them, or put its socket "+
		"at %s", filepath.Join(d.Sockets[0], filepath.Base(name)+".sock"))
}

// managed connects to a plugin of the engine.
func (d *Drivers) managed(m *types.Plugin) (*plugin, error) {
	if !m.Enabled {
		return nil, errors.New("the plugin is disabled: `docker plugin enable` it")
	}
	if !slices.ContainsFunc(m.Config.Interface.Types, func(t types.PluginInterfaceType) bool {
		return t.Capability == capability
	}) {
		return nil, fmt.Errorf("the plugin is no %s", capability)
	}
	for _, dir := range d.Sockets {
		path := filepath.Join(dir, filepath.Base(m.ID), filepath.Base(m.Config.Interface.Socket))
		if _, err := os.Stat(path); err == nil {
			p := newPlugin("unix", path)
			p.managed = true
			return p, nil
		}
	}
	return nil, fmt.Errorf("the plugin's socket is in none of %s that this account may read",
		strings.Join(d.Sockets, ", "))
}

// parseSpec reads the one line of a NAME.spec: unix:///PATH or tcp://HOST:PORT.
func parseSpec(text string) (*plugin, error) {
	u, err := url.Parse(text)
	switch {
	case err == nil && u.Scheme == "unix" && u.Path != "":
		return newPlugin("unix", u.Path), nil
	case err == nil && u.Scheme == "tcp" && u.Host != "":
		return newPlugin("tcp", u.Host), nil
	}
	return nil, errors.New("its spec file must name unix:///PATH or tcp://HOST:PORT, a JSON file also " +
		"https://HOST:PORT")
}

// parseJSON reads a NAME.json: an address as in a spec, or https://HOST:PORT with the files for TLS
// (docs.docker.com/engine/extend/plugin_api).
func parseJSON(text []byte) (*plugin, error) {
	var file struct {
		Addr      string
		TLSConfig tlsconfig.Options
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("its JSON file: %w", err)
	}
	u, err := url.Parse(file.Addr)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return parseSpec(file.Addr)
	}
	config, err := tlsconfig.Client(file.TLSConfig)
	if err != nil {
		return nil, fmt.Errorf("its JSON file: %w", err)
	}
	config.ServerName = u.Hostname()
	p := newPlugin("tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	p.scheme, p.transport.TLSClientConfig = "https", config
	return p, nil
}
