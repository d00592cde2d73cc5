// Package provider is the API of agent/secretdriver as version 0.1 had it. Nothing in meshswarm uses it.
//
// Deprecated: Use agent/secretdriver.
package provider

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"

	"github.com/meshswarm/meshswarm/agent/secretdriver"
)

// Types of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
type (
	EndpointSpec = secretdriver.EndpointSpec
	Port         = secretdriver.Port
	Request      = secretdriver.Request
)

// Constants of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
const (
	MaxValue = secretdriver.MaxValue
	Timeout  = secretdriver.Timeout
)

// A Finder finds secret drivers and calls them.
type Finder secretdriver.Drivers

// Secret asks a driver for a value.
func (f *Finder) Secret(ctx context.Context, driver string, r Request) ([]byte, error) {
	return (*secretdriver.Drivers)(f).Get(ctx, driver, r)
}

// Usual returns dir and the directories where Docker looks for plugins. runtime is the account's XDG_RUNTIME_DIR.
func Usual(dir, runtime string) (sockets, specs []string) {
	sockets = []string{dir}
	if runtime != "" {
		sockets = append(sockets, filepath.Join(runtime, "docker", "plugins"))
	}
	return append(sockets, "/run/docker/plugins"), []string{dir, "/etc/docker/plugins", "/usr/lib/docker/plugins"}
}

var validName = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]*(/[a-zA-Z0-9][\w.-]*)*(:[\w.-]+)?$`)

// CheckName returns an error unless name can be a plugin's.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%q is not a valid name for a plugin", name)
	}
	return nil
}
