package imagestore

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/erofs/go-erofs"
	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

// file is a file in a layer or an archive.
type file struct {
	name, data, link string
	kind             byte // regular, or a directory if the name ends with a slash
	mode             int64
	uid, gid         int
	major, minor     int64
	pax              map[string]string
}

func text(name, data string) file { return file{name: name, data: data} }
func dir(name string) file        { return file{name: name, mode: 0o755} }
func symlink(name, target string) file {
	return file{name: name, kind: tar.TypeSymlink, link: target, mode: 0o777}
}
func hardlink(name, target string) file { return file{name: name, kind: tar.TypeLink, link: target} }

// archived returns files as a tar archive.
func archived(t testing.TB, files ...file) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		h := &tar.Header{
			Name: f.name, Linkname: f.link, Typeflag: f.kind, Mode: f.mode, Uid: f.uid, Gid: f.gid,
			Size: int64(len(f.data)), Devmajor: f.major, Devminor: f.minor, ModTime: time.Unix(1700000000, 0),
			PAXRecords: f.pax,
		}
		if f.kind == 0 {
			h.Typeflag = tar.TypeReg
			if strings.HasSuffix(f.name, "/") {
				h.Typeflag = tar.TypeDir
			}
		}
		if f.mode == 0 {
			h.Mode = 0o644
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, f.data); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// merged returns the path of the root file system of layers.
func merged(t testing.TB, layers ...[]file) (string, error) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "root"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out := newEROFS(f, func(int64) error { return nil })
	tree := newTree(out)
	for _, l := range layers {
		if err := tree.apply(t.Context(), bytes.NewReader(archived(t, l...))); err != nil {
			return "", err
		}
	}
	return f.Name(), out.finish(tree.root, tree.files)
}

// listed reads a root file system with another implementation: path → type, owner, mode, links, content.
func listed(t testing.TB, path string) map[string]string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	image, err := erofs.Open(f)
	if err != nil {
		t.Fatal(err)
	}
	list := map[string]string{}
	err = fs.WalkDir(image, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := fs.Lstat(image, path)
		if err != nil {
			return err
		}
		st := info.Sys().(*erofs.Stat)
		text := fmt.Sprintf("%o %d:%d", unixMode(st.Mode), st.UID, st.GID)
		switch {
		case st.Mode.IsRegular():
			data, err := fs.ReadFile(image, path)
			if err != nil {
				return err
			}
			if st.InodeLayout != 0 {
				t.Errorf("%s is beside its inode, where gVisor cannot map it", path)
			}
			text += fmt.Sprintf(" %d %s", st.Nlink, data)
		case st.Mode&fs.ModeSymlink != 0:
			target, err := fs.ReadLink(image, path)
			if err != nil {
				return err
			}
			text += " " + target
		case st.Mode&fs.ModeDevice != 0:
			text += fmt.Sprintf(" %d:%d", unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev)))
		}
		list[strings.TrimSuffix("/"+path, "/.")] = text
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// unixMode returns a mode as stat has it.
func unixMode(m fs.FileMode) uint32 {
	mode := uint32(m.Perm())
	for _, bit := range []struct {
		is   fs.FileMode
		unix uint32
	}{
		{fs.ModeSetuid, unix.S_ISUID}, {fs.ModeSetgid, unix.S_ISGID}, {fs.ModeSticky, unix.S_ISVTX},
	} {
		if m&bit.is != 0 {
			mode |= bit.unix
		}
	}
	return mode | map[fs.FileMode]uint32{
		0: unix.S_IFREG, fs.ModeDir: unix.S_IFDIR, fs.ModeSymlink: unix.S_IFLNK, fs.ModeNamedPipe: unix.S_IFIFO,
		fs.ModeDevice: unix.S_IFBLK, fs.ModeDevice | fs.ModeCharDevice: unix.S_IFCHR,
	}[m.Type()]
}

func TestLayers(t *testing.T) {
	for _, c := range []struct {
		name   string
		layers [][]file
		want   map[string]string
	}{
		{
			"owners, modes and kinds",
			[][]file{{
				{name: "./", mode: 0o711}, {name: "bin/", mode: 0o1777, uid: 70000, gid: 7},
				{name: "bin/su", data: "x", mode: 0o4755}, symlink("bin/sh", "/bin/su"),
				{name: "null", kind: tar.TypeChar, major: 1, minor: 3}, {name: "disk", kind: tar.TypeBlock, major: 8},
				{name: "pipe", kind: tar.TypeFifo}, {name: "empty", uid: 5},
			}},
			map[string]string{
				"": "40755 0:0", "/bin": "41777 70000:7", "/bin/su": "104755 0:0 1 x", "/bin/sh": "120777 0:0 /bin/su",
				"/null": "20644 0:0 1:3", "/disk": "60644 0:0 8:0", "/pipe": "10644 0:0", "/empty": "100644 5:0 1 ",
			},
		},
		{
			"files replaced and removed",
			[][]file{
				{text("a", "1"), text("b", "1"), dir("d/"), text("d/x", "1"), {name: "e/", mode: 0o700}},
				{text("a", "2"), text(".wh.b", ""), text(".wh.d", ""), text(".wh.missing", ""), dir("e/")},
			},
			map[string]string{"": "40755 0:0", "/a": "100644 0:0 1 2", "/e": "40755 0:0"},
		},
		{
			"a directory keeps its files when its mode changes",
			[][]file{{{name: "d/", mode: 0o700}, text("d/x", "1")}, {dir("d/")}},
			map[string]string{"": "40755 0:0", "/d": "40755 0:0", "/d/x": "100644 0:0 1 1"},
		},
		{
			"a directory becomes a file, and a file a directory",
			[][]file{
				{{name: "d/", mode: 0o700}, text("d/x", ""), text("f", "")},
				{text("d", "1"), dir("f/"), text("f/y", "")},
			},
			map[string]string{"": "40755 0:0", "/d": "100644 0:0 1 1", "/f": "40755 0:0", "/f/y": "100644 0:0 1 "},
		},
		{
			"an opaque directory hides lower layers only, whatever the order",
			[][]file{
				{dir("d/"), text("d/old", ""), dir("d/sub/"), text("d/sub/old", "")},
				{dir("d/"), text("d/new", ""), text("d/sub/new", ""), text("d/.wh..wh..opq", ""), text("d/later", "")},
			},
			map[string]string{
				"": "40755 0:0", "/d": "40755 0:0", "/d/new": "100644 0:0 1 ", "/d/later": "100644 0:0 1 ",
				"/d/sub": "40755 0:0", "/d/sub/new": "100644 0:0 1 ",
			},
		},
		{
			"hard links are one file, also when its first name is gone",
			[][]file{
				{text("a", "1"), hardlink("b", "a"), hardlink("c", "/a")},
				{text(".wh.a", ""), hardlink("d", "b"), text("c", "2")},
			},
			map[string]string{"": "40755 0:0", "/b": "100644 0:0 2 1", "/c": "100644 0:0 1 2", "/d": "100644 0:0 2 1"},
		},
		{
			"paths through links of the lower layer stay inside",
			[][]file{
				{dir("usr/lib/"), symlink("lib", "usr/lib"), symlink("out", "/../../usr")},
				{text("lib/x", "1"), text("out/y", "2")},
			},
			map[string]string{
				"": "40755 0:0", "/usr": "40755 0:0", "/usr/lib": "40755 0:0", "/lib": "120777 0:0 usr/lib",
				"/usr/lib/x": "100644 0:0 1 1", "/out": "120777 0:0 /../../usr", "/usr/y": "100644 0:0 1 2",
			},
		},
		{"no layers", nil, map[string]string{"": "40755 0:0"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			path, err := merged(t, c.layers...)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, listed(t, path)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestLayersRefused(t *testing.T) {
	for want, f := range map[string]file{
		"leads out of the archive":  text("../../etc/passwd", ""),
		"is no file of the image":   hardlink("x", "/shadow"),
		"a link to \"../../x\"":     hardlink("x", "../../x"),
		"more than 255 bytes":       {name: strings.Repeat("x", 300)},
		"nested directories":        {name: strings.Repeat("x/", 3000) + "y"},
		"a file of unknown type":    {name: "x", kind: 'Z'},
		"a symbolic link to a path": {name: "x", kind: tar.TypeSymlink, link: strings.Repeat("x", 5000)},
	} {
		if _, err := merged(t, []file{f}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.30q: %.300v, want %q", f.name, err, want)
		}
	}
	loop := []file{symlink("a", "b"), symlink("b", "a"), text("a/x", "")}
	if _, err := merged(t, loop); err == nil || !strings.Contains(err.Error(), "lead nowhere") {
		t.Errorf("a loop: %v", err)
	}
}

// TestLayerBomb: a size that is only declared is refused before anything is written.
func TestLayerBomb(t *testing.T) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := w.WriteHeader(&tar.Header{Name: "bomb", Size: 1 << 60, Mode: 0o644, Format: tar.FormatGNU}); err != nil {
		t.Fatal(err)
	}
	out := newEROFS(nil, func(int64) error { return errors.New("it writes") })
	if err := newTree(out).apply(t.Context(), &b); err == nil || !strings.Contains(err.Error(), "more than 256GiB") {
		t.Error(err)
	}
}

// TestLargeDirectories: directories and links with more than a block.
func TestLargeDirectories(t *testing.T) {
	var files []file
	want := map[string]string{"": "40755 0:0"}
	for i := range 3000 {
		name := fmt.Sprintf("%s%d", strings.Repeat("!x.~"[i%4:i%4+1], i%200), i)
		files = append(files, file{name: name, data: name})
		want["/"+name] = "100644 0:0 1 " + name
	}
	for _, n := range []int{1, 4031, 4032, 4033, 4095} {
		name, target := fmt.Sprint("link", n), strings.Repeat("t", n)
		files = append(files, symlink(name, target))
		want["/"+name] = "120777 0:0 " + target
	}
	path, err := merged(t, files)
	if err != nil {
		t.Fatal(err)
	}
	got := listed(t, path)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%.300q: %.300q", name, got[name])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d files, not %d", len(got), len(want))
	}
}

// TestHoles: zeros and what later layers replace take no space, and the content around them is right.
func TestHoles(t *testing.T) {
	large := strings.Repeat("\x00", 3<<20) + "middle" + strings.Repeat("\x00", 5<<20) + "x"
	replaced := strings.Repeat("r", 4<<20)
	path, err := merged(t, []file{text("large", large), text("old", replaced)}, []file{text("old", "new")})
	if err != nil {
		t.Fatal(err)
	}
	got := listed(t, path)
	if got["/large"] != "100644 0:0 1 "+large || got["/old"] != "100644 0:0 1 new" {
		t.Errorf("wrong content; files: %v", slices.Sorted(maps.Keys(got)))
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		t.Fatal(err)
	}
	if used := st.Blocks * 512; used > 64<<10 {
		t.Errorf("%d bytes of the disk are used", used)
	}
}

// FuzzLayers: whatever layers contain, the root file system can be read, or there is an error.
func FuzzLayers(f *testing.F) {
	f.Add(archived(f, one...), archived(f, text("bin/.wh..wh..opq", ""), hardlink("l", "bin/run")))
	f.Add(archived(f, symlink("a", "/b/..")), archived(f, text("a/c", ""), text(".wh.a", "")))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		out, err := os.Create(filepath.Join(t.TempDir(), "root"))
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		tree := newTree(newEROFS(out, func(int64) error { return nil }))
		tree.limit = 1 << 20
		for _, l := range [][]byte{a, b} {
			if tree.apply(t.Context(), bytes.NewReader(l)) != nil {
				return
			}
		}
		if err := tree.out.finish(tree.root, tree.files); err != nil {
			t.Fatal(err)
		}
		listed(t, out.Name())
	})
}
