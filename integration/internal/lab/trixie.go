package lab

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// trixieDir is where scripts/test/trixie.sh installs Debian 13.
const trixieDir = "bin/_systems/trixie"

// TrixieEngine is a container engine of Debian 13.
type TrixieEngine struct {
	Name string
	// Socket is the address of its API for ada.
	Socket string

	version string // a pattern for its version and its storage driver, as docs/requirements.md names them
	setup   string // a script that changes the disk of a host, in its root directory
	start   string // a script for ada
}

// NoEngine leaves a host of Debian 13 without a running container engine.
var NoEngine = TrixieEngine{setup: withoutDocker}

// TrixieEngines are root's Docker with each of its image stores, and rootless Podman.
var TrixieEngines = []TrixieEngine{
	{Name: "docker", Socket: client.DefaultDockerHost, version: `^26\.\S+ overlay2\n`, setup: withDocker},
	{
		Name: "containerd-store", Socket: client.DefaultDockerHost, version: `^26\.\S+ overlayfs\n`,
		setup: withDocker + withContainerdStore,
	},
	TrixiePodman,
}

// TrixiePodman is rootless Podman, set up as docs/reference/rootless.md says.
var TrixiePodman = TrixieEngine{
	Name: "podman", Socket: "unix:///run/user/" + hostAccount + "/podman/podman.sock", version: `^5\.4\.`,
	setup: withoutDocker + withPodman,
	start: "systemctl --user enable --now podman.socket; sudo loginctl enable-linger ada",
}

// trixieMirror is the address at which the engines of Debian 13 expect a mirror of Docker Hub.
const trixieMirror = LaptopAddr + ":5000"

const withDocker = `
sed -i '/^docker:/s/$/ada/' etc/group
mkdir -p etc/docker
echo '{"registry-mirrors": ["http://` + trixieMirror + `"], "insecure-registries": ["` + trixieMirror + `"]}' \
	>etc/docker/daemon.json
`

const withContainerdStore = `
sed -i 's/}$/, "features": {"containerd-snapshotter": true}}/' etc/docker/daemon.json
`

const withoutDocker = `
rm etc/systemd/system/*.wants/docker.* etc/systemd/system/*.wants/containerd.service
`

// withPodman turns off Podman's default limit of processes, because the host's control groups have no controllers.
const withPodman = `
mkdir -p etc/containers/containers.conf.d etc/containers/registries.conf.d
printf '[containers]\npids_limit = 0\n' >etc/containers/containers.conf.d/lab.conf
printf '%s\n' '[[registry]]' 'location = "docker.io"' '[[registry.mirror]]' \
	'location = "` + trixieMirror + `"' 'insecure = true' >etc/containers/registries.conf.d/lab.conf
`

// copyTrixie adds the settings and accounts of the installation in $1, and so starts the services that its packages
// have enabled. Like useradd, it gives ada a range of user IDs.
const copyTrixie = `
grep -vE '^(root|sshd):' "$1"/etc/passwd >>etc/passwd
cat "$1"/etc/group >>etc/group
tar -c -C "$1" --numeric-owner --exclude 'var/cache/*' --exclude var/lib/dpkg etc var | tar -x --skip-old-files
echo ada:100000:65536 | tee etc/subuid >etc/subgid
ln -s ../network.service etc/systemd/system/multi-user.target.wants
`

// AddTrixieHost adds a running host with Debian 13 and the address 192.0.2.number.
func (s *Hosts) AddTrixieHost(t testing.TB, name string, number int, engine TrixieEngine) *SystemdHost {
	t.Helper()
	if _, err := os.Stat(filepath.Join(trixieDir, "made-by")); err != nil {
		skiptest.Lacks(t, "no Debian 13 (scripts/test/trixie.sh installs it): %v", err)
	}
	system, err := filepath.Abs(filepath.Join(trixieDir, "root"))
	if err != nil {
		t.Fatal(err)
	}
	h := s.newSystemdHost(t, name, number, filepath.Join(system, "usr"))
	h.install(t, copyTrixie+engine.setup, system)
	h.SwitchOn(t)
	if engine.Socket == "" {
		return h
	}
	if engine.start != "" {
		h.Login(t, engine.start)
	}
	found := h.Login(t, "docker --host "+engine.Socket+" info --format '{{.ServerVersion}} {{.Driver}}' 2>&1")
	if !regexp.MustCompile(engine.version).MatchString(found) {
		t.Fatalf("the engine of %s does not match %s: %s", name, engine.version, found)
	}
	t.Logf("%s has %s %s", name, engine.Name, strings.TrimSpace(found))
	return h
}
