package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// boundVault takes a directory of the machine.
const boundVault = `
services:
  vault:
    image: ` + images.Tools + `
    command: [sh, -c, "` + vaultScript + `"]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
volumes:
  data:
    driver_opts: {type: none, o: bind, device: %q}
`

// TestVolumeWithBoundDevice: the device of a volume with `o: bind` is backed up and restored like any path, and a
// second stack does not reach it through a symbolic link.
func TestVolumeWithBoundDevice(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "a volume with a device")
	if lab.UsesBuiltin(t, lab.EngineHost(t)) {
		skiptest.Elsewhere(t, "the built-in engine mounts no devices")
	}

	disk := newMountPoint(t)
	data, link := filepath.Join(disk, "vault"), filepath.Join(disk, "current")
	onMachine(t, "mkdir", data)
	onMachine(t, "ln", "-s", data, link)

	l := &manual{Lab: lab.New(t, 1, 1)}
	l.write(t, map[string]string{
		"backup.key":   "correct horse battery",
		"outside.conf": "key=" + strings.Repeat("A", 43) + "=\ndirectory=" + t.TempDir() + "\n",
	})
	l.OnEngine(t, "volume", "rm", "--force", "crm_data") // one from an earlier run has another device
	l.deploy(t, "--wait crm", fmt.Sprintf(boundVault, data))
	l.exec(t, "crm_vault", "sh", "-c", "echo secrets >/data/db")

	l.RunCommands(t, 1, "meshswarm backup --outside outside.conf --passphrase-file backup.key")
	if out := l.On(t, 1, "backup", "--verify"); !strings.Contains(out, data) || strings.Contains(out, "Not in the") {
		t.Errorf("the rehearsal has passed without %s:\n%s", data, out)
	}

	l.write(t, map[string]string{"compose.yaml": fmt.Sprintf(boundVault, link)})
	if out := l.RunCommands(t, 1, "! meshswarm deploy staging 2>&1"); !strings.Contains(out, "--share-data") {
		t.Errorf("the second stack is not refused as a writer:\n%s", out)
	}

	l.On(t, 1, "stack", "stop", "crm")
	if err := os.Rename(data, data+".old"); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "volume", "restore", data, "--as", data)
	l.On(t, 1, "stack", "start", "crm")
	if got := l.exec(t, "crm_vault", "busybox", "grep", ".", "/data/db"); got != "secrets" {
		t.Errorf("after the restore, the service has %q, want its secrets", got)
	}

	l.On(t, 1, "volume", "snapshot", data) // the stop's snapshot fails if the rename interrupts it
}
