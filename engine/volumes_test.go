package engine

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestInterruptedVolumes: after a crash, a volume has no half copy of an image's files, and no half volume is left.
func TestInterruptedVolumes(t *testing.T) {
	dir := t.TempDir()
	v, err := openVolumes(dir, false, nil, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	x, err := v.use(t.Context(), "data", "", nil, nil, "container", false)
	if err != nil {
		t.Fatal(err)
	}
	half := func(to string) error { return os.WriteFile(filepath.Join(to, "half"), nil, 0o600) }
	fails := func(to string) error { return errors.Join(half(to), os.ErrPermission) }
	if err := v.fill(x, filling{copy: fails, shared: func() bool { return false }}); err == nil {
		t.Error("a copy that failed is no error")
	}
	if left, err := os.ReadDir(x.dir); err != nil || len(left) > 0 {
		t.Errorf("left by a copy that failed: %v, %v", left, err)
	}
	x.Filling = true // the engine is killed in the middle of a copy
	if err := errors.Join(half(x.dir), v.saveLocked(x)); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "unfinished", "_data"), 0o700); err != nil {
		t.Fatal(err)
	}
	again, err := openVolumes(dir, false, nil, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(again.all["data"].dir); err != nil || len(left) > 0 {
		t.Errorf("left in the volume: %v, %v", left, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "unfinished")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("half a volume is left: %v", err)
	}
	if err := again.fill(again.all["data"], filling{copy: half}); err != nil || !exists(x.dir+"/half") {
		t.Errorf("the next container does not fill the volume: %v", err)
	}
}

// A container that comes and goes, as for each snapshot, does not rewrite the volume's record.
func TestUsersNeedNoWrite(t *testing.T) {
	dir := t.TempDir()
	v, err := openVolumes(dir, false, nil, slog.Default())
	noErrors(t, err)
	_, err = v.use(t.Context(), "data", "", nil, nil, "task", false)
	noErrors(t, err)
	path := filepath.Join(dir, "data", volumeFile)
	noErrors(t, os.Link(path, path+".before"))
	_, err = v.use(t.Context(), "data", "", nil, nil, "copier", false)
	noErrors(t, err, v.release(t.Context(), "data", "copier", false))
	before, errBefore := os.Stat(path + ".before")
	after, errAfter := os.Stat(path)
	noErrors(t, errBefore, errAfter)
	if !os.SameFile(before, after) {
		t.Error("the record was written")
	}
	again, err := openVolumes(dir, false, map[string][]string{"data": {"task"}}, slog.Default())
	noErrors(t, err)
	if users := again.all["data"].Users; len(users) != 1 {
		t.Errorf("the users after a restart: %v", users)
	}
}

// An image fills a volume whenever that is empty, and never touches other files.
func TestFill(t *testing.T) {
	for name, tt := range map[string]struct {
		filling
		has       string // a directory, or with > a link
		of03      bool
		fails     bool
		want, not string
	}{
		"after an image without files":    {want: "new"},
		"of version 0.3":                  {of03: true, want: "new"},
		"an owner":                        {filling: filling{bare: true}, want: "new"},
		"no other owner for version 0.3":  {filling: filling{bare: true}, of03: true, not: "new"},
		"not empty":                       {has: "a", want: "a", not: "new"},
		"a subpath":                       {filling: filling{subpath: "a"}, has: "a", want: "a/new"},
		"a subpath that leads outside":    {filling: filling{subpath: "a"}, has: ">a", not: "../new"},
		"a failure beside a writer":       {fails: true, want: "new"},
		"a failure beside other subpaths": {filling: filling{subpath: "a/b"}, has: "a/b", fails: true, want: "a"},
	} {
		v, err := openVolumes(t.TempDir(), false, nil, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		x, err := v.use(t.Context(), "data", "", nil, nil, "first", false)
		if err != nil {
			t.Fatal(err)
		}
		err = v.fill(x, filling{bare: true, copy: func(string) error { return nil }})
		if link, is := strings.CutPrefix(tt.has, ">"); is {
			err = errors.Join(err, os.Symlink(filepath.Dir(x.dir), filepath.Join(x.dir, link)))
		} else {
			err = errors.Join(err, os.MkdirAll(filepath.Join(x.dir, tt.has), 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
		x.Filled = x.Filled || tt.of03
		tt.shared = func() bool { return tt.subpath == "" }
		tt.copy = func(to string) error {
			if err := os.WriteFile(to+"/new", nil, 0o600); err != nil || !tt.fails {
				return err
			}
			return os.ErrExist
		}
		err = v.fill(x, tt.filling)
		if (err != nil) != tt.fails || x.Filling || !exists(filepath.Join(x.dir, tt.want)) ||
			(tt.not != "" && exists(filepath.Join(x.dir, tt.not))) {
			t.Errorf("%s: want %q and no %q; filling %t, %v", name, tt.want, tt.not, x.Filling, err)
		}
	}
}

// A volume of which anything has gone to a recorded owner needs the range of IDs, even if its container runs as root.
func TestAdoptionForRoot(t *testing.T) {
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "root, to give files away")
	}
	for given, want := range map[string]bool{"": false, ".": true, "a/b": true} {
		dir := t.TempDir()
		v, err := openVolumes(dir, false, nil, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		x, err := v.use(t.Context(), "data", "", nil, nil, "container", false)
		if err != nil {
			t.Fatal(err)
		}
		x.Owner = &owner{}
		err = v.adopt("data", nil, func(dir string, _ []string, _ owner) error {
			if err := os.MkdirAll(filepath.Join(dir, "a/b"), 0o700); err != nil || given == "" {
				return err
			}
			return os.Chown(filepath.Join(dir, given), 999, 0)
		})
		if got := hasRealOwners(dir); err != nil || got != want {
			t.Errorf("%q is given away: real owners %t, want %t: %v", given, got, want, err)
		}
	}
}

// A volume that was all root's at its adoption needs the range once a container has given a file away.
func TestGivenAwayAfterAdoption(t *testing.T) {
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "root, to give files away")
	}
	dir := t.TempDir()
	open := func(withRange bool) *vol {
		v, err := openVolumes(dir, withRange, nil, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		x, err := v.use(t.Context(), "data", "", nil, nil, "container", false)
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	open(false)
	x := open(true)
	if hasRealOwners(dir) {
		t.Error("a volume of root has real owners")
	}
	if err := os.Chown(x.dir, 999, 0); err != nil || !hasRealOwners(dir) {
		t.Errorf("it has none after a chown: %v", err)
	}
	open(false)
	if !hasRealOwners(dir) {
		t.Error("a start without the range forgets them")
	}
}

func TestDirectoriesIgnoreUmask(t *testing.T) {
	dir := t.TempDir()
	v := &volumes{dir: dir, memory: dir + "/memory", all: map[string]*vol{}}
	defer syscall.Umask(syscall.Umask(0o077))
	err := checkBind(mount.Mount{Source: dir + "/a/b", BindOptions: &mount.BindOptions{CreateMountpoint: true}})
	for name, options := range map[string]map[string]string{
		"disk": nil, "open": {"type": "tmpfs"}, "secrets": {"type": "ramfs", "o": "nodev,mode=0700,nosuid"},
	} {
		_, failed := v.use(t.Context(), name, "", options, nil, "container", false)
		err = errors.Join(err, failed)
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]uint32{
		"a": 0o755, "a/b": 0o755, "disk/_data": 0o755, "memory": 0o700, "memory/open": 0o1777, "memory/secrets": 0o700,
	} {
		var st syscall.Stat_t
		if err := syscall.Stat(filepath.Join(dir, name), &st); err != nil || st.Mode&0o7777 != want {
			t.Errorf("%s has the mode %o, want %o: %v", name, st.Mode&0o7777, want, err)
		}
	}
}
