package seed

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// tree has the content of each file, "/" for a directory, and ">TARGET" for a link.
type tree map[string]string

const isDir = "/"

// parse reads "a=text dir/ link=>a".
func parse(text string) tree {
	files := tree{}
	for field := range strings.FieldsSeq(text) {
		name, content, _ := strings.Cut(field, "=")
		if dir, found := strings.CutSuffix(name, "/"); found {
			name, content = dir, isDir
		}
		files.put(name, content)
	}
	return files
}

// put sets an entry, and replaces whatever is in its way.
func (files tree) put(name, content string) {
	if content != isDir || files[name] != isDir {
		files.remove(name)
	}
	for dir := range parents(name) {
		files[dir] = isDir
	}
	files[name] = content
}

func (files tree) remove(name string) {
	maps.DeleteFunc(files, func(other, _ string) bool { return other == name || strings.HasPrefix(other, name+"/") })
}

type fataler interface {
	Helper()
	Fatal(...any)
}

func must(t fataler, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func (files tree) archive(t fataler) []byte { return files.marked(t, withoutOrigin) }

// withoutOrigin marks an entry as in the stored seeds that have no origins.
func withoutOrigin(name string) projectfiles.Marks {
	return projectfiles.Marks{NeverAdded: isIgnored(name)}
}

func (files tree) marked(t fataler, marksOf func(name string) projectfiles.Marks) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	first := &tar.Header{Typeflag: tar.TypeDir, Name: top, Mode: 0o755}
	projectfiles.Mark(first, marksOf(top))
	must(t, w.WriteHeader(first))
	for _, name := range slices.Sorted(maps.Keys(files)) {
		content := files[name]
		h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(content))}
		if target, isLink := strings.CutPrefix(content, ">"); isLink {
			h.Typeflag, h.Linkname, h.Size = tar.TypeSymlink, target, 0
		} else if content == isDir {
			h.Typeflag, h.Mode, h.Size = tar.TypeDir, 0o755, 0
		}
		if strings.HasPrefix(name, "private") {
			h.Mode &= 0o700
		}
		projectfiles.Mark(h, marksOf(name))
		must(t, w.WriteHeader(h))
		_, err := io.WriteString(w, content[:h.Size])
		must(t, err)
	}
	must(t, w.Close())
	return b.Bytes()
}

func isIgnored(name string) bool { return strings.Contains(name, "ignored") }

// volume is a directory with its records.
type volume struct {
	t     fataler
	dir   string
	store Store
	// marksOf marks the entries of its seeds.
	marksOf func(name string) projectfiles.Marks
}

func newVolume(t fataler, dir string) *volume {
	store := Store{filepath.Join(dir, "store"), slog.New(slog.DiscardHandler)}
	v := &volume{t, filepath.Join(dir, "volume"), store, withoutOrigin}
	must(t, os.Mkdir(v.dir, 0o755), v.store.SaveVersion(&Version{Volume: "v"}))
	return v
}

func (v *volume) records() (*Version, Record) {
	c, err := v.store.Version("v", nil)
	must(v.t, err)
	r, err := v.store.Record(c)
	must(v.t, err)
	return c, r
}

var errKilled = errors.New("the node was killed")

// deploy updates the volume. With a limit that is not negative, the node is killed after that many bytes at the latest.
func (v *volume) deploy(files tree, limit int) (conflicts []string) {
	archive := files.marked(v.t, v.marksOf)
	list, err := projectfiles.Read(bytes.NewReader(archive))
	must(v.t, err)
	c, record := v.records()
	u := Update{Record: record, Seed: list, Owner: Owner{os.Getuid(), os.Getgid()}, Unused: !c.Used, Changed: c.Changed}
	must(v.t, v.store.Begin(c, u))
	if limit >= 0 {
		cut := io.MultiReader(bytes.NewReader(archive[:min(limit, len(archive))]), iotest.ErrReader(errKilled))
		if _, err := u.Apply(v.dir, cut); !errors.Is(err, errKilled) {
			must(v.t, err)
		}
		must(v.t, os.WriteFile(filepath.Join(v.dir, staging), []byte("half a file"), 0o600))
		return nil
	}
	result, err := u.Apply(v.dir, bytes.NewReader(archive))
	must(v.t, err)
	c.Used = true
	must(v.t, v.store.End(c, list.Digest(), result))
	return result.Conflicts
}

// become makes the volume what a task wants it to be, and notes whether that is a change.
func (v *volume) become(want tree) {
	have := v.read()
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(have))) {
		if content, stays := want[name]; !stays || content != have[name] {
			must(v.t, os.RemoveAll(filepath.Join(v.dir, name)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		at, content := filepath.Join(v.dir, name), want[name]
		before, existed := have[name]
		switch {
		case existed && before == content:
		case content == isDir:
			must(v.t, os.Mkdir(at, 0o755))
		case strings.HasPrefix(content, ">"):
			must(v.t, os.Symlink(content[1:], at))
		default:
			must(v.t, os.WriteFile(at, []byte(content), 0o644))
		}
	}
	c, _ := v.records()
	c.Changed = c.Changed || len(v.changes()) > 0
	must(v.t, v.store.SaveVersion(c))
}

// changes compares in all three ways, which have to agree.
func (v *volume) changes(mountPoints ...string) []string {
	_, record := v.records()
	comparison := Comparison{Seeded: record.Files, MountPoints: mountPoints, Limit: 1000}
	quick, err := comparison.InDirectory(v.dir)
	must(v.t, err)
	comparison.Thorough = true
	thorough, err := comparison.InDirectory(v.dir)
	must(v.t, err)
	archived, err := comparison.InArchive(bytes.NewReader(v.read().archive(v.t)))
	must(v.t, err)
	if !slices.Equal(quick, thorough) || !slices.Equal(archived, thorough) {
		v.t.Fatal("the comparisons differ: ", quick, thorough, archived)
	}
	return thorough
}

func (v *volume) read() tree {
	files := tree{}
	must(v.t, filepath.WalkDir(v.dir, func(at string, d fs.DirEntry, err error) error {
		name, below := strings.CutPrefix(at, v.dir+"/")
		switch {
		case err != nil || !below:
		case d.IsDir():
			files[name] = isDir
		case d.Type() == fs.ModeSymlink:
			files[name], err = os.Readlink(at)
			files[name] = ">" + files[name]
		default:
			var content []byte
			content, err = os.ReadFile(at)
			files[name] = string(content)
		}
		return err
	}))
	return files
}

func TestUpdate(t *testing.T) {
	for name, c := range map[string]struct{ first, task, second, want, conflicts string }{
		"edits arrive":            {"a=1 b=1", "a=1 b=1 up=t", "a=2 d/c=2 e/", "a=2 d/c=2 e/ up=t", ""},
		"a task's edit stays":     {"a=1 b=1", "a=t b=1", "a=1 b=2", "a=t b=2", ""},
		"both have edited":        {"a=1", "a=t", "a=2", "a=t", "a"},
		"both have added":         {"", "a=t", "a=2", "a=t", "a"},
		"both agree":              {"a=1", "a=2", "a=2", "a=2", ""},
		"edited, and removed":     {"d/a=1 d/b=1", "d/a=t d/b=1", "", "d/a=t", "d/a"},
		"a task's removal stays":  {"a=1 b=1 d/c=1", "", "a=1 b=2 d/c=1", "", "b"},
		"a new file in its place": {"d/a=1", "", "d/a=1 d/b=2", "d/b=2", ""},
		"ignored files":           {"ignored=1", "ignored=1 up=t", "ignored=2 ignored-wal=2", "ignored=2 up=t", ""},
		"they are not removed":    {"ignored/a=1", "ignored/a=1 up=t", "", "ignored/a=1 up=t", ""},
		"kinds change":            {"a=1 d/b=1 l=>a", "a=1 d/b=1 l=>a u=t", "a/b=2 d=2 l=>d", "a/b=2 d=2 l=>d u=t", ""},
		"a directory has uploads": {"d/a=1", "d/a=1 d/up=t", "d=2", "d/up=t", "d"},
		"a link is not followed":  {"d/a=1", "d=>e e/a=1", "d/a=2 d/b=2", "d=>e e/a=1", "d/a d/b"},
		"names are not UTF-8":     {"\xff=1", "\xff=1 up=t", "\xff=2", "\xff=2 up=t", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newVolume(t, memoryDir(t))
			v.deploy(parse(c.first), -1)
			v.become(parse(c.task))
			conflicts := strings.Join(v.deploy(parse(c.second), -1), " ")
			if diff := cmp.Diff(parse(c.want), v.read()); diff != "" || conflicts != c.conflicts {
				t.Errorf("conflicts %q, want %q; files (-want +got):\n%s", conflicts, c.conflicts, diff)
			}
		})
	}
}

func TestResolvedConflictStaysResolved(t *testing.T) {
	v := newVolume(t, memoryDir(t))
	v.deploy(parse("a=1 b=1"), -1)
	v.become(parse("a=t b=t"))
	v.deploy(parse("a=22 b=22"), -1)
	v.become(parse("a=22 b=t")) // a user copies one of the files into the task
	conflicts := v.deploy(parse("a=333 b=333"), -1)
	if diff := cmp.Diff(parse("a=333 b=t"), v.read()); diff != "" || !slices.Equal(conflicts, []string{"b"}) {
		t.Errorf("conflicts %q; files (-want +got):\n%s", conflicts, diff)
	}
}

// A volume comes without its record from a snapshot or an export, which may be older than the last deploy.
func TestUpdateWithoutRecord(t *testing.T) {
	v := newVolume(t, t.TempDir())
	if err := unix.Setxattr(v.dir, "user.test", []byte("1"), 0); err != nil {
		skiptest.Lacks(t, "extended attributes in the temporary directory: %v", err)
	}
	v.deploy(parse("d/edited=1 d/removed=1 both=1 own=1 renamed=1"), -1)
	for _, name := range []string{"both", "own", "upload"} {
		must(t, os.WriteFile(filepath.Join(v.dir, name), []byte("t"), 0o644))
	}
	must(t, os.Rename(filepath.Join(v.dir, "renamed"), filepath.Join(v.dir, "copy")))
	must(t, v.store.Forget("v"), v.store.SaveVersion(&Version{Volume: "v", Foreign: true, Used: true, Changed: true}))

	conflicts := v.deploy(parse("d/edited=2 both=2 own=1"), -1)
	want := parse("d/edited=2 both=t own=t upload=t copy=1")
	if diff := cmp.Diff(want, v.read()); diff != "" || !slices.Equal(conflicts, []string{"both"}) {
		t.Errorf("conflicts %q; files (-want +got):\n%s", conflicts, diff)
	}
}

func TestMetadataAndMountPointsAreNoData(t *testing.T) {
	v := newVolume(t, memoryDir(t))
	v.deploy(parse("private/key=1 public/a=1"), -1)
	modes := map[string]fs.FileMode{top: 0o777, "private": 0o700, "private/key": 0o600, "public/a": 0o644}
	for name, want := range modes {
		if info, err := os.Stat(filepath.Join(v.dir, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v (%v)", name, info, err)
		}
	}
	must(t, os.Chmod(filepath.Join(v.dir, "public/a"), 0o600))
	v.become(parse("private/key=1 public/a=1 .env= lib/modules/ written=t"))
	if got := v.changes(".env", "lib/modules", "written"); !slices.Equal(got, []string{"written"}) {
		t.Errorf("changes: %q", got)
	}
}

// Whatever tasks write, and wherever updates are interrupted, a task's files stay and the checkout's arrive.
func TestUpdateProperty(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "b", "d", "d/a", "d/e", "d/e/a", "d/ignored"})
	edit := func(t *rapid.T, files tree, contents ...string) {
		for range rapid.IntRange(0, 3).Draw(t, "edits") {
			name, content := names.Draw(t, "name"), rapid.SampledFrom(contents).Draw(t, "content")
			if content == "removed" {
				files.remove(name)
			} else {
				files.put(name, content)
			}
		}
	}
	rapid.Check(t, func(rt *rapid.T) {
		v, checkout, touched := newVolume(rt, memoryDir(t)), tree{}, map[string]bool{}
		for range rapid.IntRange(1, 4).Draw(rt, "deploys") {
			before := v.read()
			c, _ := v.records()
			for range rapid.IntRange(0, 2).Draw(rt, "interruptions") {
				other := maps.Clone(checkout)
				edit(rt, other, "1", "3", isDir, "removed")
				v.deploy(other, 512*rapid.IntRange(0, 12).Draw(rt, "blocks"))
			}
			edit(rt, checkout, "1", "2", ">a", ">d", isDir, "removed")
			v.deploy(checkout, -1)
			after := v.read()
			for name, content := range before {
				if strings.Contains(content, "t") && after[name] != content {
					rt.Fatalf("%s had a task's %q, and now has %q", name, content, after[name])
				}
			}
			for _, name := range slices.Concat(slices.Collect(maps.Keys(checkout)), slices.Collect(maps.Keys(after))) {
				want := checkout[name]
				if c.Changed && isIgnored(name) {
					if before[name] == "" && after[name] != "" && !touched[name] {
						rt.Fatalf("%s was added to a changed volume", name)
					}
				} else if name == "d" && c.Changed && after["d/ignored"] != "" {
					continue // its ignored file stays
				} else if !isNear(touched, name) && after[name] != want {
					rt.Fatalf("%s has %q, and the checkout %q", name, after[name], want)
				}
			}
			if changes := v.changes(); len(touched) == 0 && len(changes) > 0 {
				rt.Fatalf("no task has written, but these count as changed: %q", changes)
			}
			written := maps.Clone(after)
			edit(rt, written, "t", "tt", ">../t", isDir, "removed")
			for _, name := range slices.Concat(slices.Collect(maps.Keys(written)), slices.Collect(maps.Keys(after))) {
				if written[name] != after[name] {
					touched[name] = true
				}
			}
			v.become(written)
			if c, _ := v.records(); c.Changed != (len(touched) > 0) {
				rt.Fatalf("tasks have touched %v, and the volume counts as changed: %v", touched, c.Changed)
			}
		}
	})
}

// isNear reports whether a task has touched a path, or one above or below it.
func isNear(touched map[string]bool, name string) bool {
	for other := range touched {
		if other == name || strings.HasPrefix(other, name+"/") || strings.HasPrefix(name, other+"/") {
			return true
		}
	}
	return false
}

// memoryDir returns a directory where syncing is free, if the machine has one.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "meshswarm-test")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func TestHelper(t *testing.T) {
	archive := parse("d/a=1").archive(t)
	list, err := projectfiles.Read(bytes.NewReader(archive))
	must(t, err)
	apply := func(archive []byte) (string, error) {
		h := Helper{Shared: t.TempDir(), Volume: memoryDir(t)}
		process := exec.Command("/proc/self/exe", Command, h.Shared)
		h.Start = process.Start
		_, err := h.Apply(t.Context(), Update{Seed: list, Unused: true}, bytes.NewReader(archive))
		must(t, process.Wait())
		content, _ := os.ReadFile(path.Join(h.Volume, "d/a"))
		return string(content), err
	}
	if content, err := apply(archive); content != "1" || err != nil {
		t.Errorf("%q (%v)", content, err)
	}
	for _, other := range []string{"d/a=2", "d/", "d/a/"} {
		if content, err := apply(parse(other).archive(t)); content != "" || err == nil {
			t.Errorf("with the archive %s: %q (%v)", other, content, err)
		}
	}
}

// No archive makes an update write outside its volume.
func FuzzUpdate(f *testing.F) {
	f.Add(parse("d/a=1 l=>d").archive(f))
	f.Add(tree{"l": ">..", "l/a": "1", "../b": "1"}.archive(f))
	f.Fuzz(func(t *testing.T, archive []byte) {
		list, err := projectfiles.Read(bytes.NewReader(archive))
		if err != nil {
			return
		}
		dir := memoryDir(t)
		must(t, os.Mkdir(filepath.Join(dir, "volume"), 0o755))
		_, _ = Update{Seed: list, Unused: true}.Apply(filepath.Join(dir, "volume"), bytes.NewReader(archive))
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
			t.Errorf("beside the volume: %v (%v)", entries, err)
		}
	})
}
