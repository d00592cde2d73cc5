package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// vaultScript is an application that begins a new database in an empty directory.
const vaultScript = "[ -f /data/db ] || echo new >/data/db; exec busybox sleep 1d"

// diskLab has a manager, and a worker whose service keeps its data on a disk of the machine.
type diskLab struct {
	*manual
	// point is the mount point, and ref names it in commands.
	point, ref string
}

// TestUnmountedDisk: an image that we do not know never starts on the empty mount point of its disk, with or without a
// leader, and no snapshot is taken of that. Each remedy that `status` names works.
func TestUnmountedDisk(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "mounting a disk")
	skiptest.Program(t, "mkfs.ext4", "e2fsprogs")

	l := diskLab{point: newMountPoint(t)}
	l.manual = &manual{Lab: lab.NewOn(t, "", 2, 1)}
	l.ref = l.point + "@node2"
	l.LoadArchive(t, lab.EngineHost(t), images.Tools)

	first := newDisk(t)
	onMachine(t, "mount", "-o", "loop", first, l.point)
	l.Deploy(t, "--name", "vault", "--constraint", "node.hostname==node2", "--stop-signal", "SIGKILL",
		"--mount", "type=bind,target=/data,source="+l.point, images.Tools, "sh", "-c", vaultScript)
	l.exec(t, "vault", "sh", "-c", "echo secrets >/data/db")

	l.write(t, map[string]string{
		"backup.key":   "correct horse battery",
		"outside.conf": "key=" + strings.Repeat("A", 43) + "=\ndirectory=" + t.TempDir() + "\n",
	})
	l.RunCommands(t, 1, "meshswarm backup --outside outside.conf --passphrase-file backup.key")
	if out := l.On(t, 1, "backup", "--verify"); strings.Contains(out, "Not in the backup") {
		t.Errorf("the rehearsal has passed without data:\n%s", out)
	}

	l.On(t, 1, "down")
	l.On(t, 2, "down")
	onMachine(t, "umount", l.point)
	l.Control(t, "start", "node2")
	l.awaitVanished(t, 2)
	l.Control(t, "start", "node1")
	l.awaitVanished(t, 1)

	for _, command := range [][]string{{"volume", "snapshot", l.ref}, {"backup", "--verify"}} {
		out, err := l.Run(append([]string{"-H", l.Socket(1)}, command...)...)
		if err == nil || !strings.Contains(out+err.Error(), "has vanished") {
			t.Errorf("%s without the disk: %v, want it to fail for that:\n%s", command, err, out)
		}
	}
	if entries, err := os.ReadDir(l.point); len(entries) > 0 || err != nil {
		t.Fatalf("the mount point has %v (%v), want it empty", entries, err)
	}

	onMachine(t, "mount", "-o", "loop", first, l.point)
	l.wantData(t, "with its disk", "secrets")

	l.replaceDisk(t)
	l.On(t, 1, "volume", "restore", l.ref)
	l.wantData(t, "after a restore", "secrets")

	l.replaceDisk(t)
	l.On(t, 1, "volume", "rm", "--force", l.ref)
	l.wantData(t, "after its data was given up", "new")
	l.On(t, 1, "backup", "--verify")
}

// newMountPoint returns an empty directory outside /tmp, which has no data.
func newMountPoint(t *testing.T) string {
	point, err := os.MkdirTemp("/var/tmp", "meshswarm-disk-")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_, _ = lab.Command("umount", nil, "--lazy", point) // it may not be mounted
		_ = os.RemoveAll(point)
	})
	return point
}

// newDisk returns the image of an empty file system.
func newDisk(t *testing.T) string {
	image := filepath.Join(t.TempDir(), "disk")
	onMachine(t, "mkfs.ext4", "-q", image, "32M")
	return image
}

func onMachine(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := lab.Command(program, nil, args...); err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
}

// replaceDisk restarts the worker with an empty disk.
func (l diskLab) replaceDisk(t *testing.T) {
	t.Helper()

	l.On(t, 2, "down")
	onMachine(t, "umount", l.point)
	onMachine(t, "mount", "-o", "loop", newDisk(t), l.point)
	l.Control(t, "start", "node2")
	l.awaitVanished(t, 1)
}

// awaitVanished waits until `status` on a node names the way to go on empty. On the manager, that is an error.
func (l diskLab) awaitVanished(t *testing.T, node int) {
	t.Helper()

	lab.Eventually(t, 2*time.Minute, "status names the vanished path", func() error {
		out, err := l.Run("-H", l.Socket(node), "status")
		text := strings.Join(strings.Fields(fmt.Sprint(out, " ", err)), " ")
		namesIt := strings.Contains(text, "waits for "+l.point) && strings.Contains(text, "--force "+l.ref)
		if isManager := node == 1; !namesIt || (isManager && !strings.Contains(text, "error: service vault")) {
			return fmt.Errorf("%s %w", out, lab.ErrOr(err))
		}
		return nil
	})
}

func (l diskLab) wantData(t *testing.T, when, want string) {
	t.Helper()
	if got := l.exec(t, "vault", "busybox", "grep", ".", "/data/db"); got != want {
		t.Fatalf("%s, the service has %q, want %q", when, got, want)
	}
}
