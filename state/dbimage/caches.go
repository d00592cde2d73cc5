package dbimage

import (
	"path"
	"slices"

	"github.com/distribution/reference"
)

// cacheServers are the servers that most applications use as a cache.
var cacheServers = []string{"redis", "redis-stack", "redis-stack-server", "valkey"}

// IsCache is IsServer for Redis and Valkey, which save their files by default even where they are only a cache.
func IsCache(image string) bool {
	named, err := reference.ParseNormalizedNamed(image)
	return err == nil && slices.Contains(cacheServers, path.Base(reference.Path(named)))
}
