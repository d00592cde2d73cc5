package image

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/docker/api/types/registry"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// loginsFor returns the logins that `docker login` has saved for the registries of a build. The others are not the
// business of this swarm's admins. c is nil if only the engine sees the Dockerfile, which may then need any login.
func loginsFor(p *command.Program, b *compose.Build, c *buildContext) map[string]registry.AuthConfig {
	saved, err := config.LoadDefaultConfigFile(os.Stderr).GetAllCredentials()
	if err != nil {
		fmt.Fprintln(p.Err, "note: the build has no logins for registries:", err)
	}

	isNeeded := func(string) bool { return true }
	if c != nil {
		isNeeded = usesRegistry(c.text, b)
	}

	logins := map[string]registry.AuthConfig{}
	for server, login := range saved {
		if key := registryKey(server); isNeeded(key) {
			logins[key] = apiLogin(login)
		}
	}
	return logins
}

// hostName matches what may be the host of a registry.
var hostName = lazyregexp.New(`(\[[0-9a-fA-F:]+\]|[\w.-]+)(:\d+)?`)

// usesRegistry returns a function that reports whether a build may ask the registry with a registryKey. It is enough
// that the Dockerfile or an argument mentions the host, because the engine may understand more than readSources does.
func usesRegistry(dockerfile []byte, b *compose.Build) func(key string) bool {
	from := readSources(dockerfile, b)
	names := slices.Concat(from.names, b.CacheFrom)
	if frontend, _, _, found := parser.DetectSyntax(dockerfile); found {
		names = append(names, frontend)
	}

	used := map[string]bool{dockerHub: from.unreadable}
	for _, name := range names {
		used[registryOfName(name)] = true
	}

	texts := slices.Concat([]string{string(dockerfile)}, b.CacheFrom, slices.Collect(maps.Values(b.Contexts)))
	for _, value := range b.Args {
		texts = append(texts, pointer.Value(value))
	}
	for _, host := range hostName.FindAllString(strings.Join(texts, " "), -1) {
		used[registryKey(host)] = true
	}

	return func(key string) bool { return used[key] }
}

// registryOfName returns the registryKey of an image. The rest of its name may be incomplete, as when it has a variable
// that only the engine sets.
func registryOfName(name string) string {
	host, _, hasPath := strings.Cut(name, "/")
	isHost := host == "localhost" || strings.ContainsAny(host, ".:")
	if !hasPath || !isHost {
		return dockerHub
	}
	return registryKey(host)
}
