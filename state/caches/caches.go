// Package caches lists the names that mark files as disposable. Whatever it does not list is data.
//
// These are the only names that reduce a protection, so they all stand in this file. Add a name only if a service
// can always do without the files, or make them again.
package caches

import (
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// tempDirs are the directories of a container for temporary files and logs.
var tempDirs = []string{"/run", "/tmp", "/var/cache", "/var/log", "/var/run", "/var/tmp"}

// IsTempDir reports whether a clean path in a container is, or is in, a directory for temporary files or logs.
func IsTempDir(target string) bool {
	return slices.ContainsFunc(tempDirs, func(dir string) bool { return strings.HasPrefix(target+"/", dir+"/") })
}

// buildDirs are the usual names of the directories in which tools put dependencies and builds.
var buildDirs = []string{
	".angular", ".gradle", ".next", ".nuxt", ".output", ".parcel-cache", ".svelte-kit", ".turbo", ".venv",
	"__pycache__", "_build", "bin", "bower_components", "build", "deps", "dist", "node_modules", "obj", "target",
	"vendor", "venv",
}

// IsBuildDir reports whether a clean path is, or is in, a usual directory of dependencies or builds. The path is
// relative to a project, because the names mean something else in other places, such as /usr/bin.
func IsBuildDir(relative string) bool {
	isListed := func(name string) bool { return slices.Contains(buildDirs, name) }
	return slices.ContainsFunc(strings.Split(relative, "/"), isListed)
}

// servers are the servers that most applications use as a cache.
var servers = []string{"redis", "redis-stack", "redis-stack-server", "valkey"}

// IsServer reports whether an image is Redis or Valkey, which save their files by default even where they are only a
// cache.
func IsServer(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	return err == nil && slices.Contains(servers, path.Base(reference.Path(named)))
}
