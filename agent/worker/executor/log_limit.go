package executor

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// A task's log has at most logFiles files of logSize, unless its service or its engine says otherwise.
const (
	logSize  = "10m"
	logFiles = "3"
)

// podmanLogFile is the driver with which Podman logs to a file.
const podmanLogFile = "k8s-file"

// unlimitedLog reports whether a log may grow for ever. The other drivers have limits of their own, or store nothing
// here. Podman does not report its default driver.
func unlimitedLog(c container.LogConfig, info Engine) bool {
	driver := cmp.Or(c.Type, info.LoggingDriver)
	isPodmanFile := info.Podman && (driver == "" || driver == podmanLogFile)
	inFile := driver == "json-file" || isPodmanFile
	return inFile && c.Config["max-size"] == ""
}

// isLocalLog reports whether a log is removed with its container. The leader has replaced a service's driver that is
// not like that, but it does not know the engine's default.
func isLocalLog(c container.LogConfig, info Engine) bool {
	return c.Type != "" || slices.Contains([]string{"", "json-file", "local", "none"}, info.LoggingDriver)
}

// hasUnlimitedLog is unlimitedLog for a container that the engine has created.
func hasUnlimitedLog(found container.InspectResponse, info Engine) bool {
	if found.ContainerJSONBase == nil || found.HostConfig == nil {
		return false
	}
	return unlimitedLog(found.HostConfig.LogConfig, info)
}

// limitLog returns a configuration with the default limit. Podman has only one file, which it empties when it is full.
func limitLog(c container.LogConfig, info Engine) container.LogConfig {
	options := map[string]string{"max-file": logFiles}
	if info.Podman {
		clear(options)
	}
	maps.Copy(options, c.Config)
	options["max-size"] = logSize
	return container.LogConfig{Type: cmp.Or(c.Type, info.LoggingDriver), Config: options}
}

// createWithLogLimit creates a task's container with a log that rotates.
//
// Docker shows its default log options only in a container that it has created. So the first container after the node
// has connected is created without a limit, and created again if Docker has not added one.
func (c *controller) createWithLogLimit(
	ctx context.Context, cfg *container.Config, host *container.HostConfig, info Engine,
) (container.CreateResponse, error) {
	create := func() (container.CreateResponse, error) {
		return c.engine.versioned().ContainerCreate(ctx, cfg, host, nil, nil, c.name)
	}
	if info.Podman && host.LogConfig.Type == "" {
		host.LogConfig.Type = podmanLogFile // its default may be the journal, which not all accounts can read
	}
	if c.task.Task.OneOff && !isLocalLog(host.LogConfig, info) {
		host.LogConfig = container.LogConfig{Type: "json-file"} // an admin's command may print secrets
	}
	if !unlimitedLog(host.LogConfig, info) || (info.Podman && podmanLimitsLogs()) {
		return create()
	}
	isDocker := !info.Builtin() && !info.Podman
	// Docker's options apply only to its default driver.
	if isDocker && info.LoggingDriver == "json-file" && !c.engine.noLogLimit.Load() {
		made, err := create()
		if err != nil {
			return made, err
		}
		found, err := c.containers.inspect(ctx, made.ID)
		if err != nil || !hasUnlimitedLog(found, info) {
			return made, err
		}
		if err := c.containers.remove(ctx, made.ID); err != nil {
			return made, err
		}
		c.engine.noLogLimit.Store(true)
	}
	host.LogConfig = limitLog(host.LogConfig, info)
	return create()
}

var podmanLogSize = lazyregexp.New(`(?m)^\s*log_size_max\s*=`)

// podmanLimitsLogs reports whether a containers.conf sets the size of logs. Podman's API does not show that.
func podmanLimitsLogs() bool {
	files := []string{os.Getenv("CONTAINERS_CONF")}
	if files[0] == "" {
		own, _ := os.UserConfigDir()
		for _, dir := range []string{"/usr/share", "/etc", own} {
			file := filepath.Join(dir, "containers", "containers.conf")
			more, _ := filesystem.Glob(file+".d", "*.conf")
			files = append(append(files, file), more...)
		}
	}
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil && podmanLogSize.Match(text) {
			return true
		}
	}
	return false
}
