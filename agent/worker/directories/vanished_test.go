package directories

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func anyPath(string) bool { return true }

func (n *node) wantVanished(when, want string) {
	n.t.Helper()
	if got, err := n.Vanished(n.t.Context(), anyPath); got != want || err != nil {
		n.t.Errorf("%s, Vanished() = %q, %v, want %q", when, got, err, want)
	}
}

func TestVanishedPath(t *testing.T) {
	const at = "/mnt/disk/vault"
	filled := Found{Content: Filled, ID: "vault", Above: []string{"disk"}}

	for name, c := range map[string]struct {
		now                    Found
		isEmptyForTasks        bool
		hasVanished, isDropped bool
	}{
		"emptied in place":       {now: Found{Content: Empty, ID: "vault"}},
		"removed in place":       {now: Found{Content: Missing, ID: "disk"}, isDropped: true},
		"copied to another disk": {now: Found{Content: Filled, ID: "copy"}},
		"closed by its task":     {now: Found{Content: Closed, ID: "vault"}, isEmptyForTasks: true},
		"a closed copy":          {now: Found{Content: Closed, ID: "copy"}},
		"an empty mount point":   {now: Found{Content: Empty, ID: "point"}, hasVanished: true},
		"a closed mount point":   {now: Found{Content: Closed, ID: "point"}, isEmptyForTasks: true, hasVanished: true},
		"missing with its disk":  {now: Found{Content: Missing, ID: "point"}, hasVanished: true},
	} {
		n := newNode(t, map[string]Found{at: filled})
		n.note(writer(at))

		n.machine[at] = c.now
		n.cfg.IsEmpty = func(context.Context, string) (bool, error) { return c.isEmptyForTasks, nil }
		n.Record = New(n.cfg) // as after a reboot

		var vanished string
		if c.hasVanished {
			vanished = at
		}
		n.wantVanished(name+", before a report", vanished)
		if c.isDropped {
			n.wantPaths(name)
		} else {
			n.wantPaths(name, at)
		}
		n.wantVanished(name+", after a report", vanished)

		if gaveUp, err := n.GiveUp(t.Context(), state.PathVolume(at)); gaveUp != c.hasVanished || err != nil {
			t.Errorf("%s: GiveUp() = %t, %v, want %t", name, gaveUp, err, c.hasVanished)
		}
		n.wantVanished(name+", after GiveUp", "")
	}
}

func TestTasksComeToTheirVanishedPath(t *testing.T) {
	const at = "/mnt/disk/vault"
	n := newNode(t, map[string]Found{at: {Content: Filled, ID: "vault", Above: []string{"disk"}}})
	n.note(writer(at))

	for nearest, want := range map[string]state.BindSource{"point": state.SourcePresent, "disk": state.SourceMissing} {
		n.machine[at] = Found{Content: Missing, ID: nearest}
		if got, err := n.Source(at, state.SourceMissing); got != want || err != nil {
			t.Errorf("below %s, Source() = %s, %v, want %s", nearest, got, err, want)
		}
	}
}

func TestSocketNeitherTiesNorVanishes(t *testing.T) {
	const at = "/var/lib/incus/unix.socket"
	n := newNode(t, map[string]Found{at: {Content: Special, ID: "first"}})
	n.note(writer(at))
	n.wantPaths("when it is mounted")

	n.machine[at] = Found{Content: Special, ID: "second"}
	n.wantVanished("after its server's restart", "")
}

func TestInboxThatIsOftenEmpty(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		const at = "/srv/inbox"
		n := newNode(t, map[string]Found{at: {Content: Empty, ID: "first"}})
		n.note(writer(at))

		n.machine[at] = Found{Content: Empty, ID: "point"}
		n.wantVanished("while its first files may be unseen", at)

		<-time.After(firstFiles) // on the bubble's clock
		for _, content := range []Content{Filled, Empty, Filled, Empty} {
			n.machine[at] = Found{Content: content, ID: "first"}
			n.wantPaths("in use", at)
			n.wantVanished("in use", "")
		}

		n.machine[at] = Found{Content: Empty, ID: "second"}
		n.wantVanished("when it was empty before it was replaced", "")

		n.machine[at] = Found{Content: Filled, ID: "second"}
		n.wantPaths("with a new file", at)
		n.machine[at] = Found{Content: Empty, ID: "first"}
		n.wantVanished("when it had a file", at)
	})
}

func TestPathOfGlobalServiceVanishes(t *testing.T) {
	n, task := newNode(t, map[string]Found{"/srv/x": {Content: Filled, ID: "disk"}}), writer("/srv/x")
	task.Task.Slot = 0
	n.note(task)

	n.machine["/srv/x"] = Found{Content: Empty, ID: "point"}
	n.wantPaths("without its disk")
	n.wantVanished("without its disk", "/srv/x")
}

func TestPathInMemoryNeverVanishes(t *testing.T) {
	n := newNode(t, map[string]Found{"/srv/ram": {Content: Filled, ID: "first", InMemory: true}})
	n.note(writer("/srv/ram"))

	n.machine["/srv/ram"] = Found{Content: Empty, ID: "second", InMemory: true}
	n.wantVanished("after a reboot", "")
}

// A directory that is renamed looks like a disk that is no longer mounted.
func TestRealDirectories(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(disk string) error
		hasVanished bool
	}{
		"emptied": {change: func(disk string) error { return os.Remove(disk + "/vault/db") }},
		"removed": {change: os.RemoveAll},
		"replaced": {func(disk string) error {
			return errors.Join(os.Rename(disk+"/vault", disk+"/old"), os.MkdirAll(disk+"/vault/lost+found", 0o700))
		}, true},
		"its disk is gone": {func(disk string) error {
			return errors.Join(os.Rename(disk, disk+".away"), os.Mkdir(disk, 0o700))
		}, true},
	} {
		dir := t.TempDir()
		at := dir + "/disk/vault"
		if err := errors.Join(os.MkdirAll(at, 0o700), os.WriteFile(at+"/db", nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		onDisk := func(path string) Found {
			found := Look(path)
			found.InMemory = false // wherever the test's files are
			return found
		}
		n := &node{t: t, Record: New(Config{File: filepath.Join(dir, File), Look: onDisk, Logger: slog.Default()})}
		task := writer(at)
		task.ServiceLabels = map[string]string{state.LabelVolumeBackup: "true"} // nothing in /tmp is data otherwise
		n.note(task)

		if err := c.change(dir + "/disk"); err != nil {
			t.Fatal(err)
		}
		if c.hasVanished {
			n.wantVanished(name, at)
		} else {
			n.wantVanished(name, "")
		}
	}
}

// A user starts over with `stack rm`, `rm -r data` and `deploy`, before the node has looked at its paths again.
func TestDirectoriesThatTheEngineCreatesAgain(t *testing.T) {
	const db, uploads = "/srv/data/db", "/srv/data/uploads"
	above := []string{"data", "srv"}
	n := newNode(t, map[string]Found{
		"/srv":  {Content: Filled, ID: "srv"},
		db:      {Content: Filled, ID: "db", Above: above},
		uploads: {Content: Filled, ID: "uploads", Above: above},
	})
	n.note(writer(db))
	n.note(writer(uploads))

	for _, at := range []string{"/srv/data", db, uploads} {
		n.machine[at] = Found{Content: Missing, ID: "srv"}
	}
	n.note(writer(db))

	n.machine[db] = Found{Content: Empty, ID: "new db"}
	n.machine[uploads] = Found{Content: Missing, ID: "new data"}
	n.wantVanished("after the first task has got its directory", "")
}
