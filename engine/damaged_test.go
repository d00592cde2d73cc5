package engine

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/engine/shim"
)

func noErrors(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// reopen opens an engine's directory, and leaves it free for the next one.
func reopen(t *testing.T, dir string) *Engine {
	t.Helper()
	e, err := New(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	noErrors(t, err)
	noErrors(t, e.images.Close())
	return e
}

// withData adds a container that has written the file "row" to its own files, and to the volume "data".
func withData(t *testing.T, e *Engine) (*ctr, *vol) {
	t.Helper()
	c := &ctr{changed: make(chan struct{}),
		ID: newID(), Direct: true, Config: &container.Config{}, HostConfig: &container.HostConfig{},
		Mounts: []container.MountPoint{{Type: mount.TypeVolume, Name: "data"}}}
	c.dir = e.dir.path("c", c.ID[:12])
	x, err := e.volumes.use(t.Context(), "data", "", nil, nil, c.ID, false)
	noErrors(t, err, os.MkdirAll(shim.Changes(c.dir), 0o700), e.table.add(c, "db"))
	noErrors(t, os.WriteFile(x.dir+"/row", nil, 0o600), os.WriteFile(shim.Changes(c.dir)+"/row", nil, 0o600))
	return c, x
}

// checkReport checks that the engine names a damaged record, also after a restart, until the user removes it.
func checkReport(t *testing.T, dir, path string) {
	t.Helper()
	e := reopen(t, dir)
	info, _ := e.SystemInfo(t.Context())
	if len(info.Labels) != 1 || !strings.Contains(info.Labels[0], path+".damaged") || len(info.Warnings) != 1 {
		t.Fatalf("labels %q, warnings %q", info.Labels, info.Warnings)
	}
	noErrors(t, os.Remove(path+".damaged"))
	for _, e := range []*Engine{e, reopen(t, dir)} {
		if info, _ := e.SystemInfo(t.Context()); len(info.Labels)+len(info.Warnings) > 0 {
			t.Errorf("after the removal: labels %q, warnings %q", info.Labels, info.Warnings)
		}
	}
}

var damagedContents = map[string]string{
	"empty": "", "zeros": "\x00\x00\x00", "no fields": "{}", "wrong type": `{"filling":true,"name":7}`,
}

func TestDamagedVolumeRecord(t *testing.T) {
	dir := t.TempDir()
	_, x := withData(t, reopen(t, dir))
	path, begun := filepath.Join(dir, "volumes/data/volume.json"), time.Now()
	check := func(t *testing.T) {
		e := reopen(t, dir)
		if v, err := e.volumes.Get(t.Context(), "data"); err != nil || v.Mountpoint != x.dir || !exists(x.dir+"/row") {
			t.Fatalf("the volume or its file is gone: %+v, %v", v, err)
		}
		if created := e.volumes.all["data"].Created; created.After(begun) {
			t.Errorf("the volume looks new: %v", created)
		}
		if err := e.volumes.Remove(t.Context(), "data"); !cerrdefs.IsConflict(err) {
			t.Fatalf("remove the volume of a container: %v", err)
		}
		checkReport(t, dir, path)
	}
	for name, content := range damagedContents {
		noErrors(t, os.WriteFile(path, []byte(content), 0o600))
		t.Run(name, check)
	}
	noErrors(t, os.Remove(path))
	t.Run("missing", check)
}

// Secrets do not reach the disk because a record is lost.
func TestDamagedRecordOfVolumeInMemory(t *testing.T) {
	dir := t.TempDir()
	v := reopen(t, dir).volumes
	t.Cleanup(func() { _ = os.RemoveAll(v.memory) })
	x, err := v.use(t.Context(), "secrets", "", map[string]string{"type": "tmpfs"}, nil, "c", false)
	path := filepath.Join(v.dir, "secrets", "volume.json")
	noErrors(t, err, os.WriteFile(path, nil, 0o600))
	if found := reopen(t, dir).volumes.all["secrets"]; found == nil || found.dir != x.dir {
		t.Fatalf("the volume is %+v", found)
	}
	noErrors(t, os.WriteFile(path, nil, 0o600), os.RemoveAll(v.memory)) // a loss of power
	if found := reopen(t, dir).volumes.all["secrets"]; found != nil {
		t.Errorf("a volume without files is %+v", found)
	}
}

func TestOutdatedFillingKeepsFiles(t *testing.T) {
	dir := t.TempDir()
	e := reopen(t, dir)
	_, x := withData(t, e)
	x.Filling = true
	noErrors(t, e.volumes.saveLocked(x))
	if reopen(t, dir).volumes.all["data"].Filling || !exists(x.dir+"/row") {
		t.Error("the volume of a container has been emptied, or will be")
	}
}

func TestDamagedContainerRecord(t *testing.T) {
	dir := t.TempDir()
	for name, content := range damagedContents {
		t.Run(name, func(t *testing.T) {
			c, x := withData(t, reopen(t, dir))
			noErrors(t, os.WriteFile(c.dir+"/container.json", []byte(content), 0o600))
			for range 2 {
				e := reopen(t, dir)
				if len(e.table.all)+len(e.volumes.all["data"].Users) > 0 {
					t.Error("the container is still listed, or its volume in use")
				}
				if !exists(x.dir+"/row") || !exists(shim.Changes(c.dir)+"/row") {
					t.Fatal("its files are gone")
				}
			}
			checkReport(t, dir, c.dir+"/container.json")
			if exists(c.dir) {
				t.Error("its directory stays without the damaged record")
			}
		})
	}
}

func TestDamagedRecordOfDeadTask(t *testing.T) {
	dir := t.TempDir()
	for name, content := range damagedContents {
		t.Run(name, func(t *testing.T) {
			c, x := withData(t, reopen(t, dir))
			c.Direct, c.Config.Labels = false, map[string]string{"com.docker.swarm.task.id": "task"}
			noErrors(t, os.RemoveAll(c.dir), c.makeDir(), os.Mkdir(shim.Changes(c.dir), 0o700))
			noErrors(t, os.WriteFile(c.dir+"/container.json", []byte(content), 0o600))
			info, _ := reopen(t, dir).SystemInfo(t.Context())
			if len(info.Labels)+len(info.Warnings) > 0 || exists(c.dir) {
				t.Errorf("its directory stays: labels %q, warnings %q", info.Labels, info.Warnings)
			}
			if !exists(x.dir + "/row") {
				t.Error("its volume has lost a file")
			}
		})
	}
}

func TestDamagedFormatAndIndex(t *testing.T) {
	dir := t.TempDir()
	e := reopen(t, dir)
	e.volumes.realOwners = true
	withData(t, e)
	for _, path := range []string{e.dir.path("format.json"), e.dir.path("images/images.json")} {
		noErrors(t, os.WriteFile(path, []byte("{"), 0o600))
		if f := reopen(t, dir).format; !f.Range {
			t.Errorf("the format is %+v", f)
		}
		checkReport(t, dir, path)
	}
}

// Each health check reports a change of its container, and each start reads all volumes.
func TestUnchangedRecordsAreNotWritten(t *testing.T) {
	dir := t.TempDir()
	e := reopen(t, dir)
	c, _ := withData(t, e)
	paths := []string{c.dir + "/container.json", e.dir.path("volumes/data/volume.json")}
	for _, path := range paths {
		noErrors(t, os.Link(path, path+".before"))
	}
	e.table.changeLocked(c)
	_, err := reopen(t, dir).volumes.use(t.Context(), "data", "", nil, nil, c.ID, false)
	noErrors(t, err)
	for _, path := range paths {
		now, _ := os.Stat(path)
		if before, _ := os.Stat(path + ".before"); !os.SameFile(before, now) {
			t.Errorf("%s has been written again", path)
		}
	}
}
