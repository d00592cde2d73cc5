package imagestore

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/erofs/go-erofs"
	"github.com/google/go-cmp/cmp"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// storeDir returns a directory that may get files of all the account's IDs.
func storeDir(t *testing.T) string {
	t.Helper()
	if err := userns.Check(); err != nil {
		skiptest.Lacks(t, "this account cannot use user namespaces: %v", err)
	}
	dir := filepath.Join(t.TempDir(), "store")
	t.Cleanup(func() { _ = userns.RemoveAll(dir) })
	return dir
}

// openIn opens a store, which shares layers unless sharing is nil.
func openIn(t *testing.T, dir string, sharing *Sharing) (s *Store) {
	t.Helper()
	var err error
	if log := slog.New(slog.DiscardHandler); sharing == nil {
		s, err = Open(dir, log)
	} else {
		s, err = OpenShared(dir, log, *sharing)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func unused(ids userns.IDs) *Sharing {
	return &Sharing{IDs: ids, InUse: func(string) bool { return false }}
}

func openShared(t *testing.T) *Store { return openIn(t, storeDir(t), unused(userns.Available())) }

// described returns path → mode, owner, content of all but devices.
func described(files fs.FS) (map[string]string, error) {
	list := map[string]string{}
	return list, fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := fs.Lstat(files, name)
		if err != nil || info.Mode()&fs.ModeDevice != 0 {
			return err
		}
		var content []byte
		switch st := info.Sys().(type) {
		case *erofs.Stat:
			list[name] = fmt.Sprintf("%o %d:%d ", unixMode(st.Mode), st.UID, st.GID)
		case *syscall.Stat_t:
			list[name] = fmt.Sprintf("%o %d:%d ", st.Mode, st.Uid, st.Gid)
		}
		if info.Mode().IsRegular() {
			content, err = fs.ReadFile(files, name)
		}
		target, _ := fs.ReadLink(files, name)
		list[name] += string(content) + target
		return err
	})
}

func describedRoot(t *testing.T, root string) map[string]string {
	t.Helper()
	files, done, err := OpenFiles(root)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	list, err := described(files)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// describedOverlay asks the kernel, which takes root.
func describedOverlay(t *testing.T, dirs []string) (list map[string]string) {
	t.Helper()
	to, failed := t.TempDir(), make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with its mounts
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		if err == nil {
			err = unix.Mount("overlay", to, "overlay", 0, "userxattr,lowerdir="+strings.Join(dirs, ":"))
		}
		if err == nil {
			list, err = described(os.DirFS(to))
			err = errors.Join(err, unix.Unmount(to, 0))
		}
		failed <- err
	}()
	if err := <-failed; err != nil {
		t.Fatal(err)
	}
	return list
}

func overlayDirs(t *testing.T, s *Store, id digest.Digest) (string, []string) {
	t.Helper()
	root, list, err := s.LayerDirs(id)
	if err != nil {
		t.Fatal(err)
	}
	return root, list
}

// copied saves an image, and returns its files in a store of the other kind, which compares all digests.
func copied(t *testing.T, s *Store, id digest.Digest) map[string]string {
	t.Helper()
	var saved bytes.Buffer
	if err := s.Save(t.Context(), &saved, []string{id.String()}); err != nil {
		t.Fatal(err)
	}
	other := open(t)
	if _, err := other.Load(t.Context(), &saved, nil); err != nil {
		t.Fatal(err)
	}
	root, err := other.RootFS(id)
	if err != nil {
		t.Fatal(err)
	}
	return describedRoot(t, root)
}

// randomLayer has few names, so that they meet: twice in a layer, as another kind, behind links, and in whiteouts.
func randomLayer(r *rand.Rand, outside string) (layer []file) {
	name := func() string {
		var parts []string
		for range 1 + r.IntN(3) {
			parts = append(parts, string(rune('a'+r.IntN(3))))
		}
		return strings.Join(parts, "/")
	}
	for range r.IntN(9) {
		f := file{name: name(), uid: r.IntN(3), gid: r.IntN(3), mode: []int64{0o755, 0o6711, 0o1500, 0o1000}[r.IntN(4)]}
		switch dir, base := filepath.Split(f.name); r.IntN(10) {
		case 0:
			f.name += "/"
		case 1:
			f.kind, f.link = tar.TypeSymlink, []string{"/" + name(), "../../..", outside}[r.IntN(3)]
		case 2:
			f.name = dir + whiteout + base
		case 3:
			f.name = dir + whiteoutOpaque
		case 4:
			f.kind = []byte{tar.TypeChar, tar.TypeFifo}[r.IntN(2)]
		case 5:
			f = hardlink(f.name, "linked")
		default:
			f.data = strings.Repeat(fmt.Sprint(r.Int()), r.IntN(3))
		}
		layer = append(layer, f)
	}
	return layer
}

// TestSharedFiles: whatever the layers are, the list of files, the kernel's overlay and a saved copy show what gVisor's
// root file system has, and nothing is written outside.
func TestSharedFiles(t *testing.T) {
	s, plain, outside := openShared(t), open(t), t.TempDir()
	r := rand.New(rand.NewPCG(1, 2))
	base, compared := [][]file{{text("linked", "one")}}, 0
	for range 40 {
		layers := append(slices.Clone(base), randomLayer(r, outside), randomLayer(r, outside), randomLayer(r, outside))
		if _, err := merged(t, layers...); err != nil {
			continue // a loop of links
		}
		i := built(t, runtime.GOARCH, layers...)
		loaded(t, plain, i)
		loaded(t, s, i)
		file, err := plain.RootFS(i.id())
		if err != nil {
			t.Fatal(err)
		}
		root, lower := overlayDirs(t, s, i.id())
		got := map[string]map[string]string{"list": describedRoot(t, root), "copy": copied(t, s, i.id())}
		if os.Getuid() == 0 && lower != nil {
			got["overlay"] = describedOverlay(t, lower)
		}
		for form, list := range got {
			if diff := cmp.Diff(describedRoot(t, file), list); diff != "" {
				t.Fatalf("the %s of %+v: %s", form, layers, diff)
			}
		}
		compared++
		base = layers[:1+r.IntN(min(len(layers), 4))] // the next image finds these unpacked
	}
	if left, _ := os.ReadDir(outside); len(left) > 0 || compared < 30 {
		t.Errorf("%d images compared; outside the store: %v", compared, left)
	}
}

// TestSharedLookup: paths lead where they do in a container, and a copy keeps the hard links of each layer apart.
func TestSharedLookup(t *testing.T) {
	s := openShared(t)
	i := built(t, runtime.GOARCH,
		[]file{text("d/a", "1"), hardlink("d/b", "d/a"), symlink("e", "d"), text("f/old", ""), symlink("loop", "loop")},
		[]file{text("d/c", "2"), hardlink("d/d", "d/c"), text(".wh.f", ""), text(".wh.e", "")},
		[]file{dir("e/"), symlink("f/up", "../../d"), symlink("f/root", "/f/up/c")})
	loaded(t, s, i)
	root, _ := overlayDirs(t, s, i.id())
	files, done, err := OpenFiles(root)
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	for name, want := range map[string]string{
		"f/up/a": "1", "f/root": "2", "e/a": "does not exist", "f/old": "does not exist", "loop": "too many levels",
		"d/a/x": "not a directory",
	} {
		if data, err := fs.ReadFile(files, name); string(data) != want && !strings.Contains(errText(err), want) {
			t.Errorf("%s: %q, %v", name, data, err)
		}
	}
	to := t.TempDir()
	if err := Unpack(root, "f/up", to, userns.Available()); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"a": "1", "b": "1", "c": "2", "d": "2"} {
		var st unix.Stat_t
		data, err := os.ReadFile(filepath.Join(to, name))
		if errors.Join(err, unix.Stat(filepath.Join(to, name), &st)) != nil || string(data) != want || st.Nlink != 2 {
			t.Errorf("the copy of %s: %q with %d names, %v", name, data, st.Nlink, err)
		}
	}
}

// TestSharedArchives: archives that other programs write are saved byte for byte.
func TestSharedArchives(t *testing.T) {
	dir, s := t.TempDir(), openShared(t)
	f, err := os.Create(filepath.Join(dir, "sparse \xff\n"))
	if err == nil {
		_, err = f.WriteAt([]byte("middle"), 1<<20)
		err = errors.Join(err, f.Truncate(2<<20), f.Close(), os.WriteFile(dir+"/z", []byte("last"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	whole := archived(t, text("z", "last"))
	archives := [][]byte{whole[:1024], append(whole, "and more"...)}
	for _, format := range []string{"gnu", "pax"} {
		program := skiptest.Program(t, "tar", "tar")
		data, err := exec.Command(program, "-C", dir, "--owner=0", "--group=0", "-cSH", format, ".").Output()
		if err != nil {
			t.Fatal(err)
		}
		archives = append(archives, data)
	}
	for n, data := range archives {
		i, err := s.Import(t.Context(), bytes.NewReader(data), nil, dockerspec.DockerOCIImage{})
		if err != nil {
			t.Fatal(err)
		}
		var saved bytes.Buffer
		if err := s.Save(t.Context(), &saved, []string{i.ID.String()}); err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(saved.Bytes(), data) {
			t.Errorf("archive %d has changed", n)
		}
		_, lower := overlayDirs(t, s, i.ID)
		if info, err := os.Stat(lower[1] + "/sparse \xff\n"); n > 1 && (err != nil || info.Size() != 2<<20) {
			t.Errorf("the sparse file of archive %d: %v, %v", n, info, err)
		}
		if err := os.WriteFile(lower[1]+"/z", []byte("lost"), 0); err != nil {
			t.Fatal(err)
		}
		if err := s.Save(t.Context(), io.Discard, []string{i.ID.String()}); !strings.Contains(errText(err), "damaged") {
			t.Errorf("a changed file: %v", err)
		}
	}
}

// onDisk returns what du says about the images of a store.
func onDisk(t *testing.T, s *Store) (size int64) {
	t.Helper()
	for _, paths := range s.contents(blobsDir, rootsDir, layersDir, tempDir) {
		for _, path := range paths {
			out, err := exec.Command("du", "-sB1", path).Output()
			var n int64
			if _, serr := fmt.Sscan(string(out), &n); err != nil || serr != nil {
				t.Fatal(err, serr)
			}
			size += n
		}
	}
	return size
}

func noise(size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(b)
	return string(b)
}

// TestSpace: a base is downloaded once, and stored once if layers are shared. All figures are those of the disk.
//
//test:tags unraced
func TestSpace(t *testing.T) {
	const size = 8 << 20
	host, base := serve(t, nil), []file{text("base", noise(size))}
	for n := range 1000 { // an image must not list these again
		base = append(base, text(fmt.Sprint("empty", n), ""))
	}
	for _, s := range []*Store{openShared(t), open(t)} {
		var ids []digest.Digest
		for n := range 4 {
			i := built(t, runtime.GOARCH, base, []file{text("own", fmt.Sprint(n))})
			var m messages
			ref := push(t, host, fmt.Sprint("shop:", n), i)
			if _, err := s.Pull(t.Context(), ref, PullOptions{}, m.add); err != nil {
				t.Fatal(err)
			}
			if slices.Contains(m.list, i.layer(0)+" Already exists") != (n > 0) {
				t.Errorf("pull %d: %q", n, m.list)
			}
			ids = append(ids, i.id())
		}
		if each, all := s.Usage(); s.sharing != nil && (all > size*11/10 || all-each[ids[0]].Size > 3*150<<10) {
			t.Errorf("four images take %d bytes, one %d", all, each[ids[0]].Size)
		}
		if _, err := s.RootFS(ids[0]); err != nil {
			t.Fatal(err)
		}
		if s.sharing == nil {
			storedTree(t, s, ids[0])
		}
		each, total := s.Usage()
		first := each[ids[0]]
		if total != onDisk(t, s) || first.Shared < size || first.Size < first.Shared+size {
			t.Errorf("%d bytes, of %d on the disk; the first image: %+v", total, onDisk(t, s), first)
		}
		freed, _, err := s.Prune(func(i Image) bool { return i.ID != ids[0] }, false)
		if err != nil || freed != first.Size-first.Shared || freed != total-onDisk(t, s) {
			t.Errorf("%d bytes of %d are freed, and %d left: %v", freed, total, onDisk(t, s), err)
		}
		if rest, _, err := s.Prune(nil, false); err != nil || freed+rest != total || onDisk(t, s) != 0 {
			t.Errorf("%d bytes are freed, and %d left: %v", rest, onDisk(t, s), err)
		}
	}
}

// TestConvert takes an image from gVisor's form to shared layers, to other owners, and back to gVisor.
func TestConvert(t *testing.T) {
	dir := storeDir(t)
	i := built(t, runtime.GOARCH, one, []file{{name: "own/", mode: 0o700, uid: 7}, {name: "own/x", data: "x", uid: 7}})
	blob := filepath.Join(dir, blobsDir, digest.FromBytes(i.layers[0]).Encoded())
	s := openIn(t, dir, nil)
	loaded(t, s, i, "shop:1")
	want := copied(t, s, i.id())
	tree := storedTree(t, s, i.id())
	file, _ := s.RootFS(i.id())
	reopen := func(sharing *Sharing) {
		t.Helper()
		s.Close()
		s = openIn(t, dir, sharing)
		if sharing != nil {
			overlayDirs(t, s, i.id())
			s.stop() // the conversion in the background has cleaned up then
		}
		if diff := cmp.Diff(want, copied(t, s, i.id())); diff != "" {
			t.Error(diff)
		}
	}

	inUse := true
	reopen(&Sharing{IDs: userns.Own(), InUse: func(dir string) bool { return inUse && dir == tree }})
	if exists(blob) || exists(file) || !exists(tree) {
		t.Errorf("after the conversion: blob %t, EROFS %t, tree %t", exists(blob), exists(file), exists(tree))
	}
	release, err := s.Use(i.id(), "container")
	if err != nil {
		t.Fatal(err)
	}
	inUse = false
	release()
	if exists(tree) {
		t.Error("the tree outlives its last container")
	}

	before, _ := overlayDirs(t, s, i.id())
	other := userns.Available()
	if os.Getuid() == 0 { // root has all IDs, so only the name changes
		other.UIDs = []syscall.SysProcIDMap{{Size: 65536}}
	}
	reopen(unused(other))
	now, _ := overlayDirs(t, s, i.id())
	if layers, _ := os.ReadDir(filepath.Join(dir, layersDir)); len(layers) != 3 || (now == before) != other.Single() {
		t.Errorf("with other owners: %v", layers)
	}

	reopen(nil)
	if file, err = s.RootFS(i.id()); err != nil || !cmp.Equal(want, describedRoot(t, file)) || !exists(now) {
		t.Errorf("back with gVisor: %v", err)
	}
	if _, err := s.Remove("shop:1", false); err != nil || onDisk(t, s) != 0 {
		t.Errorf("%d bytes are left: %v", onDisk(t, s), err)
	}
}

// TestConvertInterrupted: an image keeps its old form until the new one is whole, and layers that a crash has left are
// not trusted.
func TestConvertInterrupted(t *testing.T) {
	dir := storeDir(t)
	i := built(t, runtime.GOARCH, one, []file{text("x", "x")})
	s := openIn(t, dir, nil)
	loaded(t, s, i)
	want := copied(t, s, i.id())
	s.sharing = unused(userns.Available())
	first := s.own(s.images[i.id()].stems[0])
	if err := os.Mkdir(filepath.Dir(first), 0o700); err != nil {
		t.Fatal(err)
	}
	s.free = func() (uint64, error) {
		if exists(first) {
			return 0, nil
		}
		return 1 << 40, nil
	}
	if _, err := s.convert(context.Background(), i.id()); !strings.Contains(errText(err), "no space left") {
		t.Errorf("with a full disk: %v", err)
	}
	checkFiles(t, s)
	s.Close()
	if err := os.MkdirAll(filepath.Join(first, treeFiles), 0o700); err != nil {
		t.Fatal(err)
	}
	root, _ := overlayDirs(t, openIn(t, dir, s.sharing), i.id())
	if diff := cmp.Diff(want, describedRoot(t, root)); diff != "" {
		t.Error(diff)
	}
}

// TestTooManyDirectories: the directories that paths imply count, in both kinds of stores.
//
//test:tags unraced
func TestTooManyDirectories(t *testing.T) {
	var layer []file
	for n := range 2000 {
		layer = append(layer, text(fmt.Sprint(n, strings.Repeat("/d", 2000), "/f"), ""))
	}
	archive := ociArchive(t, built(t, runtime.GOARCH, layer), "", "")
	for _, s := range []*Store{open(t), openShared(t)} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := s.Load(t.Context(), bytes.NewReader(archive), nil)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; used > 300<<20 {
			t.Errorf("%d MiB of memory", used>>20)
		}
		if !strings.Contains(errText(err), "too many files and directories") || onDisk(t, s) != 0 {
			t.Errorf("%.400v", err)
		}
	}
}
