// Package dbimage recognizes the images of database servers. Their files tolerate only one server at a time, and an
// older version of the server may be unable to read them.
package dbimage

import (
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
)

// servers has the last elements of the repositories of well-known servers, whoever publishes them.
var servers = []string{
	"cassandra", "clickhouse", "clickhouse-server", "cockroach", "couchdb", "elasticsearch", "etcd", "influxdb",
	"mariadb", "meilisearch", "mongo", "mongodb", "mysql", "mysql-server", "neo4j", "opensearch", "percona",
	"percona-server", "pgautoupgrade", "pgvector", "postgis", "postgres", "postgresql", "rabbitmq", "redis",
	"redis-stack", "redis-stack-server", "timescaledb", "timescaledb-ha", "valkey",
}

// IsServer reports whether an image has the name of a well-known database server, such as postgres:17 or
// bitnami/mariadb. It does not recognize a server under another name.
func IsServer(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	return err == nil && slices.Contains(servers, path.Base(reference.Path(named)))
}

// postgresServers are the servers that are PostgreSQL.
var postgresServers = []string{
	"pgautoupgrade", "pgvector", "postgis", "postgres", "postgresql", "timescaledb", "timescaledb-ha",
}

// IsPostgres is IsServer for PostgreSQL and its distributions.
func IsPostgres(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	return err == nil && slices.Contains(postgresServers, path.Base(reference.Path(named)))
}

// dataDirs are directories in which only a database server keeps its files.
var dataDirs = []string{"/data/db", "/var/lib/mysql", "/var/lib/postgresql"}

// IsDataDir reports whether a clean path in a container is, or is in, such a directory, whatever the image is called.
func IsDataDir(target string) bool {
	return slices.ContainsFunc(dataDirs, func(dir string) bool { return strings.HasPrefix(target+"/", dir+"/") })
}

// KeepsFilesAt reports whether a database server in a container of the image keeps its files at a clean path. Its other
// mounts have settings, scripts or dumps.
func KeepsFilesAt(image, target string) bool {
	looksLikeData := path.Base(target) == "data" || strings.HasPrefix(target, "/var/lib/") ||
		strings.HasPrefix(target+"/", "/bitnami/")
	return IsDataDir(target) || (IsServer(image) && looksLikeData)
}

// LoadedLine returns what a server prints when it has loaded its files, if it starts without changing any. It returns
// "" for other images.
func LoadedLine(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	if name := path.Base(reference.Path(named)); name == "valkey" || strings.HasPrefix(name, "redis") {
		return "DB loaded from"
	}
	return ""
}
