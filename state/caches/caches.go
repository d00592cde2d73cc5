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

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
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

// The rest is about the files of a checkout, by their paths with slashes. Where a task and the checkout have both
// changed one of them, the task's version stays, and the deploy goes on.

var (
	// cacheDir matches the directories of caches and temporary files, and logDir those of logs.
	cacheDir = lazyregexp.New(`(?i)(caches?_*|(^|/)(\.vite|tmp|storage/framework))$`)
	logDir   = lazyregexp.New(`(^|/)logs?$`)
	// logFile matches logs, including those that were rotated.
	logFile = lazyregexp.New(`(\.log|(^|/)(access|error)_log)([.-][\d-]+)?(\.gz)?$`)
	// databaseFile matches the files that only databases have, and journalFile those of SQLite beside a database.
	databaseFile = lazyregexp.New(`(^|/)acme\.json$|\.(rdb|aof|sqlite3?)$`)
	journalFile  = lazyregexp.New(`^(.+)-(wal|shm|journal)$`)
)

// serverFiles mark the directories of PostgreSQL, MySQL and MongoDB.
var serverFiles = []string{"PG_VERSION", "ibdata1", "WiredTiger"}

// IsCacheDir reports whether a directory is named like a cache.
func IsCacheDir(dir string) bool { return cacheDir.MatchString(dir) }

// IsInLogsOrCache reports whether a path is below a cache, or below a directory of logs.
func IsInLogsOrCache(name string) bool {
	for dir := path.Dir(name); dir != "." && dir != "/"; dir = path.Dir(dir) {
		if IsCacheDir(dir) || logDir.MatchString(dir) {
			return true
		}
	}
	return false
}

// IsLog reports whether a file is named like a log.
func IsLog(name string) bool { return logFile.MatchString(name) }

// IsDerived reports whether a new checkout can do without a file: a log, or a part of a cache, a build or a dependency.
// A name that ends with a slash stands for all files in that directory.
func IsDerived(name string) bool {
	return IsLog(name) || path.Ext(name) == ".pyc" || IsInLogsOrCache(name) || IsBuildDir(path.Dir(name))
}

// MarksServerDir reports whether a file shows that its whole directory belongs to a database server.
func MarksServerDir(name string) bool { return slices.Contains(serverFiles, path.Base(name)) }

// IsDatabase reports whether a file has a name that only databases have.
func IsDatabase(name string) bool { return MarksServerDir(name) || databaseFile.MatchString(name) }

// MayBeDatabase is IsDatabase, but includes journals, and names that other files have, too.
func MayBeDatabase(name string) bool {
	if database, isJournal := DatabaseOf(name); isJournal {
		name = database
	}
	return IsDatabase(name) || path.Ext(name) == ".db"
}

// DatabaseOf returns the database that a file belongs to, if it is named like a journal of SQLite.
func DatabaseOf(name string) (database string, isJournal bool) {
	match := journalFile.FindStringSubmatch(name)
	if match == nil {
		return "", false
	}
	return match[1], true
}
