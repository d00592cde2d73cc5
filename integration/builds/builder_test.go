package builds

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The kinds of builders.
const (
	docker = "docker"
	native = "native" // a node of root, so with real users
	gvisor = "gvisor" // a node of an account without a range of user IDs
	own    = "own"    // a node of the tests' account, if that is not root
)

var chosen = flag.String("builders", "docker,native,gvisor", "the builders that root tests")

// patience is the time for a step that takes a second on an idle machine.
const patience = 3 * time.Minute

func kinds() []string {
	if os.Geteuid() != 0 {
		return []string{own}
	}
	return strings.Split(*chosen, ",")
}

// builder is Docker, or the only node of a swarm.
type builder struct {
	kind string
	// command is the command line up to `build`, and flags are those that each build needs.
	command, flags []string
	engine         *client.Client
	// old is true for Docker before 23, whose BuildKit lacks much of today's Dockerfiles.
	old bool
	// server is the URL of the test's files.
	server string

	// Only nodes have these.
	node *lab.SoleNode
	addr string
}

// newBuilder prepares a builder. A node gets the address with this number, and runs after up.
func newBuilder(t testing.TB, kind string, number int) *builder {
	t.Helper()
	if kind == docker {
		return newDocker(t)
	}
	create := lab.NewSoleNode
	if kind == gvisor {
		create = lab.NewAccountNode
	}
	n := create(t, &lab.Lab{Binary: lab.Binary(t)})
	return &builder{
		kind: kind, command: []string{n.Binary, "-H", n.Host}, engine: lab.Connect(t, n.Host), node: n,
		addr: lab.Addr(number),
	}
}

func (b *builder) up(t testing.TB) {
	t.Helper()
	if b.node != nil {
		b.node.Up(t, "--runtime", "builtin", "--listen-addr", b.addr, "--publish-addr", b.addr)
	}
}

// newDocker finds a docker command that builds with BuildKit. Since version 23 that takes the plugin buildx.
func newDocker(t testing.TB) *builder {
	t.Helper()
	host := lab.DockerHost(t)
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		path := filepath.Join(dir, "docker")
		help, _ := lab.Command(path, []string{"DOCKER_BUILDKIT=1"}, "-H", host, "build", "--help")
		if !strings.Contains(help, "--secret") {
			continue
		}
		version, err := lab.Command(path, nil, "-H", host, "version", "--format", "{{.Server.APIVersion}}")
		if err != nil {
			t.Fatalf("docker version: %v\n%s", err, version)
		}
		return &builder{
			kind: docker, command: []string{path, "-H", host}, flags: []string{"--network", "host"},
			engine: lab.Connect(t, host), old: versions.LessThan(strings.TrimSpace(version), "1.42"),
		}
	}
	skiptest.Lacks(t, "no docker command in PATH builds with BuildKit: install docker-buildx")
	return nil
}

// load gives the builder base images.
func (b *builder) load(t testing.TB, names ...string) {
	t.Helper()
	maker := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	for _, name := range names {
		if _, err := maker.File(name); err != nil { // the tests' network has no way to Debian
			skiptest.Lacks(t, "%v", err)
		}
	}
	if err := maker.Ensure(t.Context(), b.engine, names...); err != nil {
		t.Fatal(err)
	}
}

// newTag returns a name for an image. Docker outlives the test, so there the image is removed.
func (b *builder) newTag(t testing.TB) string {
	tag := "meshswarm-test/builds:" + strings.ToLower(rand.Text()[:10])
	if b.kind == docker {
		t.Cleanup(func() {
			_, _ = lab.Command(b.command[0], nil, append(slices.Clone(b.command[1:]), "rmi", tag)...) // if it was built
		})
	}
	return tag
}

// cmd returns the command that builds the context in a directory.
func (b *builder) cmd(t testing.TB, dir, tag string, flags ...string) *exec.Cmd {
	if b.server != "" && b.kind != docker { // the test's server is on the node's machine
		flags = slices.Concat(flags, []string{"--add-host", "machine:host-gateway"})
	}
	args := slices.Concat(b.command[1:], []string{"build", "--tag", tag}, b.flags, flags, []string{"."})
	cmd := exec.CommandContext(t.Context(), b.command[0], args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "DOCKER_BUILDKIT=1", "FROM_CLIENT=the client's")
	return cmd
}

// build returns the output of a build that must succeed.
func (b *builder) build(t testing.TB, dir, tag string, flags ...string) string {
	t.Helper()
	out, err := b.cmd(t, dir, tag, flags...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: build %s: %v\n%s", b.kind, strings.Join(flags, " "), err, out)
	}
	return string(out)
}

// id returns the ID of an image.
func (b *builder) id(t testing.TB, tag string) string {
	t.Helper()
	found, err := b.engine.ImageInspect(t.Context(), tag)
	if err != nil {
		t.Fatal(err)
	}
	return found.ID
}

// put writes a file below a directory, with the mode 644 whatever the umask is.
func put(t testing.TB, dir, name, content string) {
	t.Helper()
	path := filepath.Join(dir, name)
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(content), 0o644))
	check(t, os.Chmod(path, 0o644))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shell runs a script in a directory, and returns its output.
func shell(t testing.TB, dir, script string) string {
	t.Helper()
	out, err := lab.Command("sh", nil, "-ec", fmt.Sprintf("umask 022; cd \"$0\"\n%s", script), dir)
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}
