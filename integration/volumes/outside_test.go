package volumes

import (
	"archive/tar"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/internal/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/raft/state"
)

const lostSwarm = "The whole swarm is lost"

// drill is a swarm with a service db that keeps notes in the volume db-data.
type drill struct {
	*lab.Lab
	file string // describes the outside store
}

// shell runs a command in the task of db, as soon as there is one.
func (d drill) shell(t *testing.T, command string) (out string) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, command, func() (err error) {
		if out, err = d.Run("-H", d.Socket(1), "service", "exec", "db", "sh", "-c", command); err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	return strings.TrimSpace(out)
}

// copied waits until each keeper and the outside store have all that was written so far.
func (d drill) copied(t *testing.T, keepers int) *state.VolumeSet {
	t.Helper()
	var set state.VolumeSet
	since, manager := time.Now(), ownapi.New(lab.Connect(t, d.Socket(1)))
	lab.Eventually(t, 2*time.Minute, "new copies", func() (err error) {
		if set, err = manager.VolumeSet(t.Context(), "db-data"); err != nil {
			return err
		}
		for _, place := range append([]string{state.Outside}, set.Keepers...) {
			if len(set.Keepers) != keepers || !set.Copy(place).Taken.After(since) {
				return fmt.Errorf("%+v", set)
			}
		}
		return nil
	})
	return &set
}

// exported returns the file with the notes in the archive that `volume export` writes for args.
func (d drill) exported(t *testing.T, args ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "volume.tar")
	d.On(t, 1, append([]string{"volume", "export", "-o", path}, args...)...)
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for archive := tar.NewReader(f); ; {
		if h, err := archive.Next(); err != nil {
			t.Fatalf("the archive has no notes: %v", err)
		} else if h.Name == "./notes" {
			text, _ := io.ReadAll(archive)
			return strings.TrimSpace(string(text))
		}
	}
}

func (d drill) refused(t *testing.T, want string, args ...string) {
	t.Helper()
	out, err := d.Run(append([]string{"-H", d.Socket(1), "volume"}, args...)...)
	if err == nil || !strings.Contains(out, want) {
		t.Errorf("volume %q: got %v, want a failure with %q:\n%s", args, err, want, out)
	}
}

// TestLostSwarm runs the drill of docs/recovery.md with a real S3 server, and restores single snapshots before.
func TestLostSwarm(t *testing.T) {
	lab.OnlyOnce(t)
	conf, objects := snapshottest.S3(t)
	d := drill{Lab: lab.NewOn(t, "", 2, 1)}
	d.DetectFailures(t)
	d.file = filepath.Join(d.Dir, "outside.conf")
	d.write(t, map[string]string{"outside.conf": conf, "backup.key": "correct horse battery"})
	d.LoadArchive(t, lab.EngineHost(t), images.Tools)
	d.On(t, 1, "service", "create", "--name", "db", "--mount", "source=db-data,target=/data,volume-label=team=shop",
		"--stop-grace-period", "0s", "--label", state.LabelVolumeCopies+"=1", "--label", state.LabelVolumeEvery+"=1s",
		"--label", state.LabelVolumePause+"=1m", "--label", state.LabelVolumeKeep+"=1000", images.Tools, "sleep", "1d")
	d.shell(t, "echo first >/data/notes; head -c 1000000 /dev/urandom >/data/large")
	d.RunDocumented(t, 1, lostSwarm, 0)
	first := d.copied(t, 1).Copy(state.Outside).Snapshot
	if out := d.RunDocumented(t, 1, lostSwarm, 1); !strings.Contains(out, first) {
		t.Errorf("snapshot %s is not listed outside:\n%s", first, out)
	}
	d.shell(t, "echo after the backup >/data/notes")
	d.copied(t, 1)
	t.Run("restore", func(t *testing.T) { d.restore(t, first) })

	d.lose(t)
	t.Run("into another swarm", d.restoreElsewhere)
	if got := d.exported(t, "db-data", "--outside", d.file); got != "after the backup" {
		t.Errorf("without a swarm, the export has %q", got)
	}
	t.Cleanup(func() { d.On(t, 1, "down") })
	d.RunDocumented(t, 1, lostSwarm, 2)
	d.LoadArchive(t, lab.EngineHost(t), images.Tools)
	d.NodesAre(t, 1, "node1 Down ", "node2 Down ")
	t.Log(d.RunDocumented(t, 1, lostSwarm, 3))
	if got := d.shell(t, "cat /data/notes"); got != "after the backup" {
		t.Errorf("the restored service has %q", got)
	}
	d.shell(t, "echo goes on >/data/notes")
	d.copied(t, 0)
	if size := sentBytes(objects); size < 1000000 || size >= 2000000 {
		t.Errorf("both holders have sent %d bytes outside, for one file of 1 MB", size)
	}
	if got := d.exported(t, "db-data", "--outside", d.file); got != "goes on" {
		t.Errorf("the newest snapshot outside has %q", got)
	}
	if got := d.exported(t, "db-data", "--outside", d.file, "--snapshot", first); got != "first" {
		t.Errorf("the lost swarm's first snapshot has %q", got)
	}
}

// lose removes the lab with all its data, and keeps only the user's three files.
func (d drill) lose(t *testing.T) {
	t.Helper()
	kept := map[string]string{}
	for _, name := range []string{"outside.conf", "backup.key", "swarm.backup"} {
		data, err := os.ReadFile(filepath.Join(d.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		kept[name] = string(data)
	}
	d.Control(t, "down")
	if err := errors.Join(os.RemoveAll(d.Dir), os.MkdirAll(filepath.Dir(d.Data(1)), 0o700)); err != nil {
		t.Fatal(err)
	}
	d.write(t, kept)
}

func (d drill) write(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(d.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func (d drill) restore(t *testing.T, first string) {
	d.On(t, 1, "volume", "restore", "db-data", "--snapshot", first, "--as", "old", "--node", "node2")
	d.On(t, 1, "volume", "restore", "db-data", "--outside", d.file, "--as", "new")
	for want, args := range map[string][]string{
		"first": {"old", "--node", "node2"}, "after the backup": {"new"},
	} {
		if got := d.exported(t, args...); got != want {
			t.Errorf("%q has %q, want %q", args, got, want)
		}
	}
	if out := d.On(t, 1, "volume", "inspect", "new"); !strings.Contains(out, `"team": "shop"`) {
		t.Errorf("the new volume lacks the label:\n%s", out)
	}
	if got := d.exported(t, "db-data", "--snapshot", first); got != "first" {
		t.Errorf("the export of a snapshot has %q", got)
	}
	list := d.On(t, 1, "volume", "snapshots", "db-data", "--format", "{{.ID}} {{.Where}}")
	if _, line, _ := strings.Cut(list, first); !strings.HasSuffix(strings.Split(line, "\n")[0], "(spared)") ||
		!strings.Contains(list, "node1,node2") && !strings.Contains(list, "node2,node1") {
		t.Errorf("%s should be spared, and snapshots on both nodes:\n%s", first, list)
	}
	d.refused(t, "is in use", "restore", "db-data")
	d.refused(t, "is in use", "restore", "db-data", "--outside", d.file)
	d.refused(t, "exists", "restore", "db-data", "--as", "new")
	d.refused(t, "exists", "restore", "db-data", "--as", "old", "--node", "node2")
	d.refused(t, "has no snapshot 0123", "restore", "db-data", "--as", "other", "--snapshot", "0123")
	d.refused(t, "--as needs a value", "restore", "db-data", "--as", "")
	d.refused(t, "has no snapshots", "snapshots", "new")
	d.refused(t, "has no snapshots", "snapshots", "new", "--outside", d.file)
}

// restoreElsewhere brings the volume into a swarm that does not know it, on the engine under test.
func (d drill) restoreElsewhere(t *testing.T) {
	other, name := drill{Lab: lab.New(t, 1, 1)}, "restored-"+strings.ToLower(rand.Text())
	other.On(t, 1, "volume", "restore", "db-data", "--outside", d.file, "--as", name)
	defer other.On(t, 1, "volume", "rm", name)
	if got := other.exported(t, name); got != "after the backup" {
		t.Errorf("the volume has %q", got)
	}
	if out := other.On(t, 1, "volume", "inspect", name); !strings.Contains(out, `"team": "shop"`) {
		t.Errorf("the volume lacks the label:\n%s", out)
	}
}

// sentBytes adds up the packs in a bucket. Those that the server has copied keep their names, and count once.
func sentBytes(objects string) (size int64) {
	packs, _ := filepath.Glob(objects + "/*/*/packs/*/*/*")
	seen := map[string]bool{}
	for _, pack := range packs {
		if info, err := os.Stat(pack); err == nil && !seen[info.Name()] {
			size, seen[info.Name()] = size+info.Size(), true
		}
	}
	return size
}
