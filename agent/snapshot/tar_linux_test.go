package snapshot

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func archive(t testing.TB, m *model) []byte {
	var b bytes.Buffer
	w := NewTarWriter(&b, t.TempDir())
	defer w.Close()
	m.send(t, w)
	return b.Bytes()
}

func unpack(t *testing.T, data []byte) *model {
	t.Helper()
	m := newModel()
	check(t, ReadTar(bytes.NewReader(data), "v", m))
	return m
}

func TestTarRoundTrip(t *testing.T) {
	m := sample()
	m.Entry(&Entry{Path: "v/null", Type: CharDevice, Major: 1, Minor: 3, ModTime: noon.AddDate(-80, 0, 0)})
	data := archive(t, m)
	if len(data) > 5*BlockSize || !bytes.Equal(data, archive(t, m)) {
		t.Errorf("the archive has %d bytes, or differs each time", len(data))
	}
	wantSame(t, unpack(t, data), m)

	// A file that is not marked as sparse gets zeros.
	m = database(1, 2, 3, 4)
	m.Hole(0, 1)
	m.Hole(3, 1)
	data = archive(t, m)
	m.Block(0, zeros[:])
	m.Block(3, zeros[:])
	wantSame(t, unpack(t, data), m)
}

// TestGNUTar: GNU tar unpacks our archive, and what it packs of that is the same volume again.
func TestGNUTar(t *testing.T) {
	program, dir, want := skiptest.Program(t, "tar", "tar"), t.TempDir(), sample()
	run := func(input []byte, args ...string) []byte {
		cmd := exec.Command(program, append([]string{"-C", dir, "--numeric-owner", "-f", "-"}, args...)...)
		cmd.Stdin, cmd.Stderr = bytes.NewReader(input), t.Output()
		out, err := cmd.Output()
		check(t, err)
		return out
	}
	for _, f := range want.files {
		f.UID, f.GID = uint32(os.Getuid()), uint32(os.Getgid())
	}
	run(archive(t, want), "-xp", "--xattrs")
	var stat syscall.Stat_t
	check(t, syscall.Stat(dir+"/sparse", &stat))
	if stat.Blocks*512 > 8*BlockSize {
		t.Errorf("the sparse file takes %d sectors", stat.Blocks)
	}
	pack := []string{"-cS", "--sort=name", "."}
	pax := append(pack, "-z", "--format=posix", "--xattrs", "--xattrs-include=user.*")
	wantSame(t, unpack(t, run(nil, pax...)), want)
	for _, f := range want.files {
		f.ModTime, f.Xattrs = noon, nil
	}
	wantSame(t, unpack(t, run(nil, append(pack, "--format=gnu")...)), want)
}

func TestBadArchives(t *testing.T) {
	with := func(h tar.Header) []byte {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		check(t, errors.Join(w.WriteHeader(&h), w.Close()))
		return b.Bytes()
	}
	good := with(tar.Header{Name: "a"})
	for _, c := range []struct {
		data []byte
		want string
	}{
		{with(tar.Header{Name: "a/../../b"}), "leads out"},
		{with(tar.Header{Name: "/etc/passwd"}), "leads out"},
		{with(tar.Header{Name: "a", Typeflag: tar.TypeLink, Linkname: "../w/a"}), "leads out"},
		{with(tar.Header{Name: ".", Typeflag: tar.TypeSymlink, Linkname: "/"}), "not a directory"},
		{with(tar.Header{Name: "a", Typeflag: 'M'}), "unknown type"},
		{with(tar.Header{Name: "a", Uid: 1 << 32}), "invalid owner"},
		{with(tar.Header{Name: strings.Repeat("a", 256)}), "not a path"},
		{bytes.Repeat([]byte("text\n"), 200), "not a tar archive"},
		{[]byte("text\n"), "not a tar archive"},
		{append(bytes.Clone(good), good...), "more data"},
		{nil, "ends too early"},
		{good[:512], "ends too early"},
		{good[:1024], "ends too early"},
		{archive(t, database(1))[:9000], "ends too early"},
	} {
		m := newModel()
		if err := ReadTar(bytes.NewReader(c.data), "v", m); !strings.Contains(fmt.Sprint(err), c.want) || m.ended > 0 {
			t.Errorf("got %v and %d ends, want %q", err, m.ended, c.want)
		}
	}
}

func FuzzReadTar(f *testing.F) {
	m := sample()
	for _, file := range m.files {
		clear(file.blocks)
		if !file.Sparse {
			file.Size = 0
		}
	}
	f.Add(archive(f, m))
	f.Fuzz(func(t *testing.T, data []byte) { ReadTar(bytes.NewReader(data), "v", &checking{t: t}) })
}
