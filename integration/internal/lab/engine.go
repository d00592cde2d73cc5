package lab

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
)

// OnEngine runs the docker command with the engine itself, without a node.
func (l *Lab) OnEngine(t testing.TB, args ...string) string {
	t.Helper()
	return must(t, "docker", dockerAt(l.Engine), args...)
}

// SwarmFilter returns a filter of `docker ps` for the containers of this lab.
func (l *Lab) SwarmFilter(t testing.TB) string {
	t.Helper()
	return "label=meshswarm.swarm=" + strings.TrimSpace(l.Docker(t, 1, "info", "--format", "{{.Swarm.Cluster.ID}}"))
}

// Containers returns the names of the containers of a service in this lab. The engine may have containers of others,
// too.
func (l *Lab) Containers(t testing.TB, service string, flags ...string) []string {
	t.Helper()
	return strings.Fields(l.OnEngine(t,
		append([]string{"ps", "--format", "{{.Names}}", "--filter", l.SwarmFilter(t),
			"--filter", "label=com.docker.swarm.service.name=" + service}, flags...)...))
}

// LoadArchive copies images from an engine to the first node, with `docker save` and `image load`.
func (l *Lab) LoadArchive(t testing.TB, engine string, names ...string) {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "images.tar")
	must(t, "docker", dockerAt(engine), append([]string{"save", "--output", archive}, names...)...)
	l.On(t, 1, "image", "load", "--input", archive)
}

// ImportImage builds an example image and loads it into the node at socket. The other nodes copy it from there.
func ImportImage(t testing.TB, socket, name string) {
	t.Helper()
	builder := images.Builder{Dir: t.TempDir(), Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), Connect(t, socket), name); err != nil {
		t.Fatal(err)
	}
}
