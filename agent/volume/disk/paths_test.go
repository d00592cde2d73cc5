package disk

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// makeFiles creates a directory with files, which have their names as their content. A name that ends with a slash is a
// directory.
func makeFiles(t *testing.T, dir string, names ...string) string {
	t.Helper()
	for _, name := range names {
		check(t, os.MkdirAll(filepath.Dir(dir+"/"+name), 0o755))
		if !strings.HasSuffix(name, "/") {
			check(t, os.WriteFile(dir+"/"+name, []byte(name), 0o640))
		}
	}
	return dir
}

// wantFiles checks the names of everything in a directory, with a slash after those of empty directories only.
func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	var got []string
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if entries, _ := os.ReadDir(dir + "/" + name); name != "." && err == nil && len(entries) == 0 {
			got = append(got, name+map[bool]string{true: "/"}[d.IsDir()])
		}
		return err
	}))
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the files in %s (-want +got):\n%s", dir, diff)
	}
}

// at returns the disk on which "data" is a path of the machine.
func (n *testNode) at(path string) *Disk { return n.WithPaths(map[string]string{"data": path}) }

// stage captures one path, and leaves it sealed for another under the tag "t".
func (n *testNode) stage(from, to string) error {
	ctx := n.t.Context()
	volumes, err := n.at(from).Describe(ctx, data)
	check(n.t, err)

	in, err := n.at(to).Create(ctx, "t", []Volume{{Name: "data", Labels: volumes[0].Labels}})
	if err != nil {
		return err
	}
	defer in.Close()
	_, err = n.at(from).Capture(ctx, CaptureOptions{Volumes: data, Budget: time.Minute}, in)
	check(n.t, err)
	return in.Seal()
}

func TestPathIsRestoredOnlyWhereNothingIs(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		from         string
		before, want []string // no want: it is refused
	}{
		"a missing directory": {"dir", nil, []string{"shop/to/a", "shop/to/sub/b"}},
		"an empty directory":  {"dir", []string{"shop/to/"}, []string{"shop/to/a", "shop/to/sub/b"}},
		"a new file system": {
			"dir", []string{"shop/to/lost+found/"}, []string{"shop/to/a", "shop/to/lost+found/", "shop/to/sub/b"},
		},
		"a directory with a file":        {"dir", []string{"shop/to/.mine"}, nil},
		"a file instead of a directory":  {"dir", []string{"shop/to"}, nil},
		"a missing file":                 {"dir/a", []string{"shop/other"}, []string{"shop/other", "shop/to"}},
		"a file that became a directory": {"dir/a", []string{"shop/to/"}, []string{"shop/to"}},
		"a file that exists":             {"dir/a", []string{"shop/to"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			from := filepath.Join(makeFiles(t, t.TempDir(), "dir/a", "dir/sub/b"), c.from)
			check(t, os.Chmod(from, 0o750))
			if os.Getuid() == 0 {
				check(t, os.Chown(from, 999, 998))
			}
			home := makeFiles(t, t.TempDir(), c.before...)

			err := n.stage(from, home+"/shop/to")
			if c.want == nil {
				if !errors.Is(err, ErrExists) {
					t.Errorf("the restore returned %v, want ErrExists", err)
				}
				wantFiles(t, home, c.before...)
				return
			}

			check(t, err, n.Commit(t.Context(), "t"))
			wantFiles(t, home, c.want...)
			var was, is syscall.Stat_t
			check(t, syscall.Stat(from, &was), syscall.Stat(home+"/shop/to", &is))
			if was.Mode != is.Mode || was.Uid != is.Uid || was.Gid != is.Gid {
				t.Errorf("the path has %o %d:%d, want %o %d:%d", is.Mode, is.Uid, is.Gid, was.Mode, was.Uid, was.Gid)
			}
		})
	}
}

func TestUnfinishedRestoreOfPath(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t), t.Context()
	from, to := makeFiles(t, t.TempDir(), "a", "b"), t.TempDir()
	binds := []mount.Mount{{Source: to + "/sub"}}

	check(t, n.stage(from, to))
	if n.CheckBinds(binds) == nil {
		t.Error("a task may start during the restore")
	}
	makeFiles(t, to, "mine")
	if err := n.Commit(ctx, "t"); !errors.Is(err, ErrExists) {
		t.Errorf("the commit beside the user's file returned %v, want ErrExists", err)
	}
	check(t, n.Discard(ctx, "t"), n.CheckBinds(binds))
	wantFiles(t, to, "mine")

	// The node has crashed after it had moved the first file.
	check(t, os.Remove(to+"/mine"), n.stage(from, to))
	m, err := n.mark("t")
	m.Publishing = true
	check(t, err, os.Rename(m.Paths[0].Stage+"/a", to+"/a"), n.discard(ctx, m))
	wantFiles(t, to, "a", "b")
}

func TestOptionalPathKeepsItsFiles(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t), t.Context()
	from, to := makeFiles(t, t.TempDir(), "old"), makeFiles(t, t.TempDir(), "new")

	in, err := n.at(to).Create(ctx, "t", []Volume{{Name: "data", Optional: true}})
	check(t, err)
	defer in.Close()
	check(t, n.at(from).Scan(ctx, data, in), in.Seal(), n.Commit(ctx, "t"))
	wantFiles(t, to, "new")
}

func TestImportIntoDirectory(t *testing.T) {
	t.Parallel()
	n, home := newTestNode(t), t.TempDir()
	var pass strings.Builder
	check(t, n.at(makeFiles(t, t.TempDir(), "a")).Scan(t.Context(), data, snapshot.NewEncoder(&pass)))
	put := func(path, body string) error {
		r := httptest.NewRequest(http.MethodPut, "/?volume=data&path="+path, strings.NewReader(body))
		return n.ServeArchive(t.Context(), httptest.NewRecorder(), r)
	}

	if put(home+"/to", pass.String()[:pass.Len()-1]) == nil {
		t.Error("half an archive was imported")
	}
	wantFiles(t, home)
	for _, path := range []string{"", "relative", "/", n.cfg.Dir + "/x"} {
		if put(path, pass.String()) == nil {
			t.Errorf("the import into %q has succeeded", path)
		}
	}

	check(t, put(home+"/to", pass.String()), put(home+"/single&file=true", pass.String()))
	wantFiles(t, home, "single", "to/a")
}

func TestSnapshotOfPathLeavesOutTheNode(t *testing.T) {
	t.Parallel()
	n, to := newTestNode(t), t.TempDir()
	home := makeFiles(t, t.TempDir(), "a", "node/key", filesystem.StagePrefix+"x/b")
	n.cfg.DataDir = home + "/node"

	check(t, n.stage(home, to), n.Commit(t.Context(), "t"))
	wantFiles(t, to, "a")
	if size, err := n.Measure(t.Context(), home, 1<<20); err != nil || size != 1 {
		t.Errorf("the path has %d bytes (%v), want 1", size, err)
	}
	if _, err := n.at(home+"/node/key").Describe(t.Context(), data); err == nil {
		t.Error("a file of the node can be read")
	}
}

func TestVanishedPathHasNoSnapshot(t *testing.T) {
	t.Parallel()
	n, home := newTestNode(t), t.TempDir()
	o := CaptureOptions{Volumes: data, Budget: time.Minute}

	_, err := n.at(home+"/data").Capture(t.Context(), o, snapshot.NewEncoder(io.Discard))
	if !errors.Is(err, ErrNoVolume) {
		t.Errorf("the capture returned %v, want ErrNoVolume", err)
	}
	wantFiles(t, home)

	makeFiles(t, home, "data/a")
	o.BeforePause = func(snapshot.Postgres) { check(t, os.RemoveAll(home+"/data")) }
	if _, err := n.at(home+"/data").Capture(t.Context(), o, snapshot.NewEncoder(io.Discard)); err == nil {
		t.Error("a path that vanished during the capture has a snapshot")
	}
}

func TestEmptyDirectoryInPlaceOfPath(t *testing.T) {
	t.Parallel()
	n, home, base := newTestNode(t), makeFiles(t, t.TempDir(), "data/a"), t.TempDir()
	capture := func() error {
		o := CaptureOptions{Volumes: data, Dir: base, Parent: Base(base), Budget: time.Minute}
		if _, err := n.at(home+"/data").Capture(t.Context(), o, snapshot.NewEncoder(io.Discard)); err != nil {
			return err
		}
		return KeepBase(base, "parent")
	}

	check(t, capture(), os.Rename(home+"/data", home+"/away"), os.Mkdir(home+"/data", 0o755))
	if capture() == nil {
		t.Error("the empty directory has a snapshot")
	}

	makeFiles(t, home, "data/b")
	check(t, capture(), os.Remove(home+"/data/b"))
	if err := capture(); err != nil {
		t.Errorf("a directory whose last file was deleted has no snapshot: %v", err)
	}
}

func TestWritersOfPath(t *testing.T) {
	t.Parallel()
	n := newTestNode(t).with(nil)
	n.run("exec sleep 600", false)
	home := makeFiles(t, t.TempDir(), "shop/data/sub/", "shop/data/node/", "shop/data2/")
	check(t, os.Symlink(home+"/shop", home+"/link"))
	n.cfg.DataDir = home + "/shop/data/node"

	writers := []string{"shop/data", "shop", "shop/data/sub", "link/data"}
	for _, source := range append(writers, "shop/data2", "shop/data/node/hosts") {
		at := home + "/" + source
		for _, m := range []container.MountPoint{
			{Type: mount.TypeBind, Source: at, RW: true},
			{Type: mount.TypeBind, Source: at},
			{Type: mount.TypeVolume, Name: "bound", RW: true},
		} {
			n.lock.Lock()
			n.volumes["bound"] = volume.Volume{Name: "bound", Options: map[string]string{"o": "bind", "device": at}}
			c := n.containers["db"]
			c.Mounts = []container.MountPoint{m}
			n.containers["db"] = c
			n.lock.Unlock()

			found, err := n.at(home+"/shop/data").toPause(t.Context(), data)
			if want := m.RW && slices.Contains(writers, source); err != nil || (len(found) > 0) != want {
				t.Errorf("a %s mount of %s (RW: %v) pauses %v (%v), want %v", m.Type, source, m.RW, found, err, want)
			}
		}
	}
}

func TestOwnerOfPathIsAsContainersSeeIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spec   shim.Spec
		bundle string
	}{
		"in the machine's kernel": {shim.Spec{UID: 70, GID: 71}, `{}`},
		"in gVisor":               {shim.Spec{}, `{"annotations": {"meshswarm.gofer.owner": "70:71"}}`},
	} {
		n, path, dir := newTestNode(t), t.TempDir(), t.TempDir()
		bundle := filepath.Join(dir, shim.BundleConfig)
		check(t, os.MkdirAll(n.cfg.Dir, 0o700), os.MkdirAll(filepath.Dir(bundle), 0o700))
		check(t, c.spec.Write(dir), os.WriteFile(bundle, []byte(c.bundle), 0o600))
		n.containers["db"] = container.InspectResponse{
			ContainerJSONBase: &container.ContainerJSONBase{LogPath: filepath.Join(dir, shim.LogFile)},
			Mounts:            []container.MountPoint{{Type: mount.TypeBind, Source: path, RW: true}},
		}

		for _, when := range []string{"with its container", "after that was removed"} {
			owner, err := n.ownerSeen(t.Context(), path)
			if err != nil || owner == nil || *owner != (copier.Owner{UID: 70, GID: 71}) {
				t.Errorf("%s, %s: the owner is %v (%v), want 70:71", name, when, owner, err)
			}

			n.lock.Lock()
			delete(n.containers, "db")
			n.lock.Unlock()
		}
	}
}

func TestPathThatDoesNotFit(t *testing.T) {
	defer func(was func(string) int64) { room = was }(room)
	room = func(string) int64 { return 0 }
	n, home, base := newTestNode(t), t.TempDir(), t.TempDir()
	capture := func(file string, size int) error {
		check(t, os.WriteFile(home+"/"+file, []byte(strings.Repeat(file, size)), 0o600))
		o := CaptureOptions{Volumes: data, Dir: base, Parent: Base(base), Budget: time.Minute}
		if _, err := n.at(home).Capture(t.Context(), o, snapshot.NewEncoder(io.Discard)); err != nil {
			return err
		}
		return KeepBase(base, file)
	}

	check(t, capture("a", spaceStride*2/3), capture("b", spaceStride*2/3))
	if err := capture("c", spaceStride+1); !errors.Is(err, ErrTooLarge) {
		t.Errorf("after the path has grown, the capture returned %v, want ErrTooLarge", err)
	}
	if size, err := n.Measure(t.Context(), home, 1); err != nil || size >= spaceStride {
		t.Errorf("counting has stopped at %d bytes (%v), want after the first file", size, err)
	}

	guard := &spaceGuard{Sink: snapshot.NewEncoder(io.Discard), unchecked: spaceStride}
	if err := guard.Block(0, []byte("x")); !errors.Is(err, ErrTooLarge) {
		t.Errorf("without room, a block returned %v, want ErrTooLarge", err)
	}
}
