package facts

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func TestOnlyLastingErrorsFailADisk(t *testing.T) {
	for name, c := range map[string]struct {
		results []error
		fails   bool
	}{
		"it became read-only":          {[]error{nil, unix.EROFS, unix.EROFS, unix.EROFS}, true},
		"likewise, without permission": {[]error{unix.EACCES, unix.EROFS, unix.EROFS, unix.EROFS}, true},
		"input/output errors":          {[]error{unix.EIO, unix.EIO, unix.EIO}, true},
		"a hiccup":                     {[]error{unix.EIO, unix.EIO, nil, unix.EIO}, false},
		"it has been repaired":         {[]error{unix.EIO, unix.EIO, unix.EIO, nil}, false},
		"it is full":                   {[]error{nil, unix.ENOSPC, unix.ENOSPC, unix.ENOSPC}, false},
		"read-only for this process":   {[]error{unix.EROFS, unix.EROFS, unix.EROFS, unix.EROFS}, false},
	} {
		var probe diskProbe
		var last string
		for _, err := range c.results {
			last = probe.note("/volumes", err)
		}
		if (last != "") != c.fails {
			t.Errorf("%s: %q", name, last)
		}
	}
}

func TestLookAtTheDisk(t *testing.T) {
	dir := t.TempDir()
	if err := tryWrite(dir, true); err != nil && err != unix.EOPNOTSUPP {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("it has left %v", left)
	}
	if d := freeSpace(dir, t.TempDir()); d.Volumes == 0 || d.Volumes != d.Snapshots {
		t.Errorf("one file system: %+v", d)
	}
	if d := freeSpace("", dir); d.Volumes != 0 || d.Snapshots == 0 {
		t.Errorf("an unknown engine: %+v", d)
	}
}

func TestDisks(t *testing.T) {
	dir := t.TempDir()
	disks := DescribeDisks("", "/proc", dir, dir+"/.", dir+"/missing")
	if len(disks) != 1 || disks[0].Path != dir || disks[0].Free == 0 || disks[0].Free > disks[0].Size ||
		disks[0].ReadOnly {
		t.Errorf("%+v", disks)
	}
}

func TestRoom(t *testing.T) {
	for want, s := range map[int64]unix.Statfs_t{
		4096: {Bavail: 8, Bsize: 512}, 1: {Bavail: 8, Bsize: 512, Files: 1000, Ffree: 3},
	} {
		if got := room(&s); got != want {
			t.Errorf("%+v: %d, want %d", s, got, want)
		}
	}
}

// Run waits for a look at the disk, unless that hangs. A look that ends later reports nothing.
func TestRunWaitsForTheDisk(t *testing.T) {
	for name, takes := range map[string]time.Duration{"slow": diskPatience / 2, "broken": time.Hour} {
		t.Run(name, func(t *testing.T) {
			s, err := config.NewSettings(config.Config{
				DataDir: t.TempDir(), Socket: "/s", Hostname: "h", ListenAddr: "127.0.0.1",
			})
			if err != nil {
				t.Fatal(err)
			}
			bubbletest.Test(t, func(t *testing.T) {
				f := newFacts(Config{
					Settings: s,
					Engine:   describes(func() (swarm.NodeDescription, error) { return swarm.NodeDescription{}, nil }),
					Trusts:   func() []string { return nil },
					Changed:  func() {},
				})
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				f.HasSets = func() bool {
					stop()
					<-time.After(takes)
					return false
				}
				began := time.Now()
				if err := f.Run(ctx); err != nil {
					t.Error(err)
				}
				got, want := time.Since(began), min(takes, diskPatience)
				if got != want {
					t.Errorf("Run has returned after %v, want %v", got, want)
				}
				<-time.After(2 * takes)
				if got := f.Disk(); got != (state.Disk{}) {
					t.Errorf("reported after the stop: %+v", got)
				}
			})
		})
	}
}

// The probe makes no new file for each write, and none is kept for a directory that it cannot write to.
func TestProbeKeepsItsFile(t *testing.T) {
	var probe diskProbe
	defer probe.close()
	dir, dataDir := t.TempDir(), t.TempDir()
	if err := probe.write(dir, dataDir, true); err == unix.EOPNOTSUPP {
		return
	}
	const mark = 100
	if err := unix.Ftruncate(probe.file, mark); err != nil {
		t.Fatal(err)
	}
	var file unix.Stat_t
	if err := probe.write(dir, dataDir, true); err != nil || unix.Fstat(probe.file, &file) != nil || file.Size != mark {
		t.Errorf("the second write went to a file of %d bytes: %v", file.Size, err)
	}
	if err := probe.write(dir+"/missing", dataDir, true); err != unix.ENOENT || probe.isOpen {
		t.Errorf("a missing directory: %v, %+v", err, probe)
	}
}
