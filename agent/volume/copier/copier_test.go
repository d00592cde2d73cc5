package copier

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/engine/owners"
)

var seeds = flag.Int("seeds", 25, "how many random histories TestRandomChanges has")

const block = snapshot.BlockSize

// mirror keeps a directory equal to another one.
type mirror struct {
	from, to string
	owner    *Owner
	may      rights // of from
	base     *bytes.Buffer
	target   *applier
	pages    pageHashes // nil: whole blocks
}

func newMirror(t testing.TB, from string) *mirror {
	m := &mirror{from: from, to: t.TempDir(), target: newApplier(rights{})}
	m.target.volumes = []Volume{{Name: "v", Dir: m.to}}
	return m
}

func (m *mirror) scan(r Request, out snapshot.Sink) (Result, error) {
	var base io.Reader
	if m.base != nil {
		base = bytes.NewReader(m.base.Bytes())
	}
	next := &bytes.Buffer{}
	r.Volumes = []Volume{{Name: "v", Dir: m.from, Owner: m.owner}}
	result, err := scan(r, m.may, base, next, out)
	if err == nil {
		m.base = next
	}
	return result, err
}

// pass goes through the encoding, whose decoder checks the stream.
func (m *mirror) pass(t testing.TB) Result {
	t.Helper()
	var stream bytes.Buffer
	r, err := m.scan(Request{Patch: m.pages != nil, pages: m.pages}, snapshot.NewEncoder(&stream))
	check(t, err)
	check(t, snapshot.Decode(bufio.NewReader(&stream), m.target))
	return r
}

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// tree describes all that is in a directory, without the scanner's help.
func tree(t *testing.T, root string) (lines []string) {
	t.Helper()
	first := map[uint64]string{}
	check(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		var st unix.Stat_t
		check(t, err, unix.Lstat(path, &st))
		name := strings.TrimPrefix(path, root)
		if first[st.Ino] == "" {
			first[st.Ino] = name
		}
		line := fmt.Sprintf("%q %o %d:%d %d %d =%q",
			name, st.Mode, st.Uid, st.Gid, st.Rdev, st.Mtim.Nano(), first[st.Ino])
		if st.Mode&unix.S_IFMT == unix.S_IFREG {
			data, err := os.ReadFile(path)
			check(t, err)
			line += fmt.Sprintf(" %d %x", len(data), sha256.Sum256(data))
		}
		link, _ := os.Readlink(path)
		for _, attr := range []string{"user.a", "user.b", owners.Attribute} {
			value := make([]byte, 1000)
			if n, err := unix.Lgetxattr(path, attr, value); err == nil {
				line += fmt.Sprintf(" %s=%q", attr, value[:n])
			}
		}
		lines = append(lines, line+" "+link)
		return nil
	}))
	return lines
}

func (m *mirror) compare(t *testing.T) {
	t.Helper()
	if diff := cmp.Diff(tree(t, m.from), tree(t, m.to)); diff != "" {
		t.Fatalf("the copy differs (-original +copy):\n%s", diff)
	}
}

// change does something to a few paths that collide often. Much of it fails, which is as good.
func change(r *rand.Rand, root string) {
	pick := func() string {
		path := root
		for range 1 + r.IntN(2)*r.IntN(3) {
			path += "/" + []string{"a", "a b", "a.\xff\n", "z"}[r.IntN(4)]
		}
		return path
	}
	path := pick()
	open := func(do func(f *os.File)) {
		if f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o644); err == nil {
			do(f)
			_ = f.Close()
		}
	}
	switch r.IntN(16) {
	case 0, 1, 2:
		data := bytes.Repeat([]byte{byte(r.Uint32())}, r.IntN(2*block))
		open(func(f *os.File) { _, _ = f.WriteAt(data, r.Int64N(5*block)) })
	case 3:
		open(func(f *os.File) { _ = f.Truncate(r.Int64N(12) * block / 2) })
	case 4:
		const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		open(func(f *os.File) { _ = unix.Fallocate(int(f.Fd()), punch, r.Int64N(4)*block, r.Int64N(3*block)) })
	case 5, 6:
		_ = os.Mkdir(path, 0o750)
	case 7:
		if _, err := os.Lstat(path); err == nil { // or it could open a pipe above the path, and wait
			_ = os.RemoveAll(path)
		}
	case 8:
		_ = os.Rename(pick(), path)
	case 9, 10:
		_, _ = os.Remove(path), os.Link(pick(), path)
	case 11:
		_ = os.Symlink("nowhere", path)
	case 12:
		_ = unix.Mkfifo(path, 0o640)
	case 13:
		_ = unix.Chmod(path, 0o700|r.Uint32N(0o10000))
	case 14:
		_, _ = unix.Lsetxattr(path, "user.a", make([]byte, r.IntN(400)), 0), unix.Lremovexattr(pick(), "user.a")
	case 15:
		if os.Getuid() == 0 {
			_ = os.Lchown(path, r.IntN(3), r.IntN(3))
		}
	}
}

func TestRandomChanges(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r, m := rand.New(rand.NewPCG(uint64(seed), 0)), newMirror(t, t.TempDir())
			patched := newMirror(t, m.from)
			patched.pages = pageHashes{}
			for range 12 {
				for range r.IntN(15) {
					change(r, m.from)
				}
				m.pass(t)
				m.compare(t)
				patched.pass(t)
				patched.compare(t)
			}
			if again := m.pass(t); again.Sent != 0 {
				t.Errorf("%d bytes were sent without a change", again.Sent)
			}
		})
	}
}

// Passes beside a writer may see anything. The one after them makes the copy exact.
func TestPassesBesideWriter(t *testing.T) {
	t.Parallel()
	m, done := newMirror(t, t.TempDir()), make(chan struct{})
	go func() {
		defer close(done)
		r := rand.New(rand.NewPCG(1, 1))
		for range 5000 {
			change(r, m.from)
		}
	}()
	defer func() { <-done }()
	for writing := true; writing; m.pass(t) {
		select {
		case <-done:
			writing = false
		default:
		}
	}
	m.compare(t)
}

// settled waits until the signature of a file that was just written counts.
func settled(t *testing.T, path string) {
	var st unix.Stat_t
	check(t, unix.Stat(path, &st))
	for until := time.Unix(st.Ctim.Unix()).Add(settleTime + 50*time.Millisecond); time.Now().Before(until); {
		time.Sleep(10 * time.Millisecond)
	}
}

// A second write to a mapped page changes no time, unless the page has been written out.
func TestWriteThroughMapping(t *testing.T) {
	t.Parallel()
	m := newMirror(t, t.TempDir())
	f, err := os.Create(m.from + "/mapped")
	check(t, err)
	defer f.Close()
	_, err = f.Write(make([]byte, 4*block))
	check(t, err)
	memory, err := unix.Mmap(int(f.Fd()), 0, 4*block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, err)
	defer unix.Munmap(memory)
	memory[block] = 1
	settled(t, f.Name())
	m.pass(t)
	if r := m.pass(t); r.Sent != 0 || r.Size != 4*block || r.Files != 2 {
		t.Errorf("without a change: %+v", r)
	}
	memory[block] = 2
	if r := m.pass(t); r.Sent != block {
		t.Errorf("%d bytes were sent for one changed block", r.Sent)
	}
	m.compare(t)
}

func TestHoles(t *testing.T) {
	m := newMirror(t, t.TempDir())
	f, err := os.Create(m.from + "/sparse")
	check(t, err)
	defer f.Close()
	_, err = f.WriteAt(make([]byte, 20*block), 1<<39)
	check(t, err, f.Truncate(1<<40))
	m.pass(t)
	check(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 1<<39, 19*block))
	m.pass(t)
	var st unix.Stat_t
	check(t, unix.Stat(m.to+"/sparse", &st))
	if st.Size != 1<<40 || st.Blocks*512 > 2*block || m.base.Len() > 200 {
		t.Errorf("the copy has %d bytes in %d sectors, the base %d bytes", st.Size, st.Blocks, m.base.Len())
	}
}

// entries is a Sink that keeps the entries, and calls seen for each.
type entries struct {
	all  []snapshot.Entry
	seen func(path string)
}

func (s *entries) Entry(e *snapshot.Entry) error {
	s.all = append(s.all, *e)
	if s.seen != nil {
		s.seen(e.Path)
	}
	return nil
}
func (*entries) Block(int64, []byte) error { return nil }
func (*entries) Hole(int64, int64) error   { return nil }
func (*entries) End() error                { return nil }

func TestWriterSpoilsStillPass(t *testing.T) {
	for name, write := range map[string]func(dir string) error{
		"writes ahead":       func(dir string) error { return os.WriteFile(dir+"/z", []byte("2"), 0o644) },
		"writes to this one": func(dir string) error { return os.WriteFile(dir+"/a", []byte("2"), 0o644) },
		"removes":            func(dir string) error { return os.Remove(dir + "/z") },
	} {
		m := newMirror(t, t.TempDir())
		check(t, os.WriteFile(m.from+"/a", []byte("1"), 0o644), os.WriteFile(m.from+"/z", []byte("1"), 0o644))
		_, err := m.scan(Request{Still: true}, &entries{})
		check(t, err)
		m.base = nil
		r, err := m.scan(Request{Still: true}, &entries{seen: func(path string) {
			if path == "v/a" {
				check(t, write(m.from))
			}
		}})
		if err == nil || r.Changed == "" {
			t.Errorf("something %s, and the result is %+v, %v", name, r, err)
		}
	}
}

func apply(a *applier, all ...snapshot.Entry) error {
	for _, e := range all {
		if err := a.Entry(&e); err != nil {
			return err
		}
	}
	return a.End()
}

func TestNothingLeavesTheVolume(t *testing.T) {
	outside := t.TempDir()
	check(t, os.WriteFile(outside+"/file", []byte("precious"), 0o600))
	before := tree(t, outside)
	toDir := snapshot.Entry{Path: "v/link", Type: snapshot.Symlink, Link: outside}
	toFile := snapshot.Entry{Path: "v/link", Type: snapshot.Symlink, Link: outside + "/file"}
	through := snapshot.Entry{Path: "v/h", Type: snapshot.HardLink, Link: "v/link/file"}
	for name, c := range map[string]struct {
		link, then snapshot.Entry
		refused    bool
	}{
		"a file below a link":    {toDir, snapshot.Entry{Path: "v/link/file", Type: snapshot.File}, true},
		"a removal below a link": {toDir, snapshot.Entry{Path: "v/link/file", Type: snapshot.Removed}, true},
		"a hard link through it": {toDir, through, true},
		"another volume":         {toDir, snapshot.Entry{Path: "w/file", Type: snapshot.File}, true},
		"the root's removal":     {toDir, snapshot.Entry{Path: "v", Type: snapshot.Removed}, true},
		"a directory over it":    {toDir, snapshot.Entry{Path: "v/link", Type: snapshot.Dir, Mode: 0o777}, false},
		"a file over it":         {toFile, snapshot.Entry{Path: "v/link", Type: snapshot.File, Mode: 0o777}, false},
		"a hard link to it":      {toFile, snapshot.Entry{Path: "v/h", Type: snapshot.HardLink, Link: "v/link"}, false},
	} {
		m := newMirror(t, "")
		m.target.single = true
		if err := apply(m.target, c.link, c.then); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
		if diff := cmp.Diff(before, tree(t, outside)); diff != "" {
			t.Fatalf("%s has changed something outside:\n%s", name, diff)
		}
	}
}

func TestSingleUserKeepsOwners(t *testing.T) {
	at := time.Unix(1e9, 5)
	want := []snapshot.Entry{
		{Path: "v", Type: snapshot.Dir, Mode: 0o700, UID: 999, GID: 998},
		{Path: "v/file", Type: snapshot.File, Mode: 0o4755, UID: 70, GID: 71,
			Xattrs: []snapshot.Xattr{{Name: "security.capability", Value: "invalid"}, {Name: "user.a"}}},
		{Path: "v/link", Type: snapshot.Symlink, Mode: 0o777, UID: 999, GID: 998, Link: "file"},
	}
	for i := range want {
		want[i].ModTime = at
	}
	m, got := newMirror(t, ""), &entries{}
	m.from, m.may.single, m.target.single = m.to, true, true
	check(t, apply(m.target, want...))
	_, err := m.scan(Request{}, got)
	diff := cmp.Diff(want, got.all, cmpopts.EquateEmpty())
	if err != nil || diff != "" || m.target.result().Lost != "" {
		t.Errorf("%v, lost %q\n%s", err, m.target.result().Lost, diff)
	}
	check(t, apply(m.target, want[0], snapshot.Entry{Path: "v/pipe", Type: snapshot.FIFO, UID: 5}))
	if r := m.target.result(); r.Lost != `the owner 5:0 of "v/pipe"` || r.Grave {
		t.Errorf("the loss of a pipe's owner is reported as %+v", r)
	}
}

// Whoever can write to a file can set its attributes.
func TestForgedOwnerIsIgnored(t *testing.T) {
	m, got := newMirror(t, t.TempDir()), &entries{}
	forged := owners.Record{UID: 4242, Device: 'b', Major: 8}.Encode(0o666)
	path := m.from + "/file"
	check(t, os.WriteFile(path, nil, 0o600), os.Chmod(path, 0o666), unix.Setxattr(path, owners.Attribute, forged, 0))
	_, err := m.scan(Request{}, got)
	check(t, err)
	if got.all[1].Type != snapshot.File || got.all[1].UID == 4242 || len(got.all[1].Xattrs) > 0 {
		t.Errorf("the entry is %+v", got.all[1])
	}
}

// Records cross the end of the reader's buffer at every offset.
//
//test:tags unraced
func TestLongBase(t *testing.T) {
	for shift := range 50 {
		var file bytes.Buffer
		var want []record
		w := newBaseWriter(&file)
		for file.Len() < 2*bufferSize {
			r := record{path: fmt.Sprintf("v/%010d", len(want)), signature: 1, entry: 2}
			if len(want) == 0 {
				r.path += strings.Repeat("x", shift)
			}
			w.record(r)
			want = append(want, r)
		}
		check(t, w.end())
		r := newBaseReader(&file)
		for _, want := range want {
			if r.record != want {
				t.Fatalf("read %+v, %v; want %+v", r.record, r.err, want)
			}
			r.next()
		}
	}
}

func TestDamagedBase(t *testing.T) {
	m := newMirror(t, t.TempDir())
	check(t, os.WriteFile(m.from+"/file", []byte("data"), 0o644))
	m.pass(t)
	valid := func(data []byte) bool {
		check(t, os.WriteFile(m.to+"/base", data, 0o600))
		f, err := os.Open(m.to + "/base")
		check(t, err)
		defer f.Close()
		return ValidBase(f)
	}
	whole := m.base.Bytes()
	if !valid(whole) {
		t.Error("a whole base is refused")
	}
	for i := range whole {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 1
		if valid(flipped) || valid(whole[:i]) {
			t.Errorf("damage at byte %d is not noticed", i)
		}
	}
}
