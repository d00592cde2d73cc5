package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// projectOnNode writes to a directory of its project, and to an unnamed volume. Its third path is the machine's.
const projectOnNode = `services:
  app:
    image: ` + images.Tools + `
    command: [sh, -c, "for d in data unnamed media; do echo kept >/$$d/file; done; exec busybox sleep 1d"]
    stop_signal: SIGKILL
    volumes: ["./data:/data", /unnamed, "%s:/media"]
    deploy: {update_config: {monitor: 1ms}}
`

// TestBackupsOutlastTheUpgrade sets up backups with the last release. After the upgrade, they have each kind of data
// and pass a rehearsal, without a command and without a new task.
//
//test:tags own-engine
func TestBackupsOutlastTheUpgrade(t *testing.T) {
	skiptest.NotInCI(t)

	u := &upgrade{released: releases.Last(t)}
	u.Lab = lab.NewOf(t, u.released, "", 1, 1)
	u.LoadArchive(t, lab.EngineHost(t), images.Tools)

	media, err := os.MkdirTemp("/var/tmp", "meshswarm-media-") // nothing in /tmp is data
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(media) })

	project, keys := t.TempDir(), t.TempDir()
	for name, text := range map[string]string{
		project + "/compose.yaml": fmt.Sprintf(projectOnNode, media), project + "/data/first": "",
		keys + "/backup.key":   "correct horse battery",
		keys + "/outside.conf": "key=" + strings.Repeat("A", 43) + "=\ndirectory=" + t.TempDir() + "\n",
	} {
		_ = os.MkdirAll(filepath.Dir(name), 0o755) // the write fails, too
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	writer := []string{images.Tools, "sh", "-c", "echo kept >/v/file; exec busybox sleep 1d"}
	create := []string{"service", "create", "--stop-signal", "SIGKILL", lab.Unwatched}
	u.withRelease(t, "deploy", "--wait", "-c", project+"/compose.yaml", "shop")
	u.withRelease(t, slices.Concat(create, []string{"--name", "plain", "--mount", "src=plain,dst=/v"}, writer)...)
	u.withRelease(t, slices.Concat(create,
		[]string{"--name", "each", "--mode", "global", "--mount", "src=each,dst=/v"}, writer)...)
	u.withRelease(t, "backup", "--outside", keys+"/outside.conf", "--passphrase-file", keys+"/backup.key")

	tasks := func() string { return u.On(t, 1, "service", "ps", "--quiet", "shop_app", "plain", "each") }
	before := tasks()

	u.stop(t, 1)
	u.Control(t, "start", "node1")
	u.knowsLevel(t, 1)

	lab.Eventually(t, 3*time.Minute, "the store has all data", func() error {
		out, err := u.Run("-H", u.Socket(1), "volume", "snapshots", "--outside", keys+"/outside.conf")
		for _, want := range []string{project + "/data", media, "shop_app.1.unnamed", "plain", "each"} {
			if !strings.Contains(out, want) {
				return fmt.Errorf("it lacks %s: %s %w", want, out, lab.ErrOr(err))
			}
		}
		return nil
	})

	if out := u.On(t, 1, "backup", "--verify"); strings.Contains(out, "Not in the backup") {
		t.Errorf("the rehearsal has passed without data:\n%s", out)
	}
	if now := tasks(); now != before {
		t.Errorf("the tasks were %s, and are %s", before, now)
	}
}

// withRelease runs a command of the last release on the first node.
func (u *upgrade) withRelease(t *testing.T, args ...string) {
	t.Helper()

	if out, err := lab.Command(u.released, nil, append([]string{"-H", u.Socket(1)}, args...)...); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}
