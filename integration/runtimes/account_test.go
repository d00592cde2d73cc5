package runtimes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestAccountNode has what differs from Docker on a node without root.
func TestAccountNode(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "run nodes of other accounts")
	path, err := (&images.Builder{Dir: "bin/images"}).File(images.Apt)
	if err != nil {
		t.Fatal(err)
	}
	archive := save(t, image{"apt", [][]byte{[]byte(contentOf(t, path))}, container.Config{
		Env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"},
	}})

	for i, k := range []kind{emulated, ranged, gvisor} {
		t.Run(string(k), func(t *testing.T) {
			n := startNode(t, k, i+1, archive)
			t.Run("usermod", func(t *testing.T) { checkUsermod(t, n) })
			t.Run("tmpfs volumes", func(t *testing.T) { checkMemoryVolumes(t, n) })
			t.Run("down and up", func(t *testing.T) { checkReturn(t, n, i+1) })
		})
	}
}

// checkUsermod changes the ID of the user who owns all files, as entry scripts do.
func checkUsermod(t *testing.T, n node) {
	const script = `useradd -u 1000 app && usermod -o -u 1001 -d /config app && grep ^app: /etc/passwd
		usermod -d /busy root 2>&1; true`
	out := n.docker(t, "run", "--rm", "--network", "none", "--label", "meshswarm.owner=1000", named("apt"),
		"sh", "-c", script)
	if !strings.Contains(out, ":1001:100::/config") || !strings.Contains(out, "root is currently used") {
		t.Errorf("usermod must change app, and find the processes of root:\n%s", out)
	}

	// As in the images of linuxserver.io, where PUID names the owner.
	const entryScript = `set -e
		useradd -u 911 -d /config abc
		usermod -d /root abc; usermod -o -u "$PUID" abc; usermod -d /config abc
		exec "$@"`
	out = n.docker(t, "run", "--rm", "--network", "none", "--env", "PUID=1000", "--entrypoint", "sh", named("apt"),
		"-c", entryScript, "entry", "grep", "^abc:", "/etc/passwd")
	if !strings.Contains(out, ":1000:100::/config") {
		t.Errorf("the entry script must give abc its new ID and its old home:\n%s", out)
	}
}

func checkMemoryVolumes(t *testing.T, n node) {
	for name, options := range map[string]string{"small": "size=1m,uid=5,mode=700", "shared": "uid=5,mode=700"} {
		n.docker(t, "volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "-o", "o="+options, name)
	}
	run := func(volume, flag, script string) (string, error) {
		return n.Docker("", "run", flag, "--network", "none", "--user", "5", "-v", volume+":/v", named("apt"),
			"sh", "-c", script)
	}

	const fill = "head -c 2000000 /dev/zero >/v/a 2>/dev/null; wc -c </v/a"
	for volume, want := range map[string]string{"small": "1048576", "shared": "2000000"} {
		if out, err := run(volume, "--rm", fill); err != nil || strings.TrimSpace(out) != want {
			t.Errorf("volume %s takes %q bytes, want %s: %v", volume, out, want, err)
		}
	}

	first, err := run("small", "--detach", "echo shared >/v/note; sleep 999")
	if err != nil {
		t.Fatal(first, err)
	}
	defer n.docker(t, "rm", "--force", strings.TrimSpace(first))
	lab.Eventually(t, time.Minute, "a second container to read the file of the first", func() error {
		if out, err := run("small", "--rm", "cat /v/note"); strings.TrimSpace(out) != "shared" {
			return fmt.Errorf("%w: %s", lab.ErrOr(err), out)
		}
		return nil
	})
}

// checkReturn stops the node and starts it again. Only the containers with a restart policy return.
func checkReturn(t *testing.T, n node, number int) {
	n.Do(t, "network", "create", "--attachable", "inner")
	for name, flags := range map[string]string{
		"always": "--restart=always --network=host", "joined": "--restart=unless-stopped --network=inner",
		"once": "--network=host",
	} {
		line := fmt.Sprintf("run --detach --init --name %s %s %s sleep 999", name, flags, named("apt"))
		n.docker(t, strings.Fields(line)...)
	}

	n.Disturb()
	n.Do(t, "down", "--force")
	n.Up(t, "--listen-addr", lab.Addr(number))
	lab.Eventually(t, time.Minute, "the containers to return", func() error {
		out := n.docker(t, "inspect", "--format", "{{.State.Running}}", "always", "joined", "once")
		if got := strings.Join(strings.Fields(out), " "); got != "true true false" {
			return fmt.Errorf("running: %s", got)
		}
		return nil
	})
}
