package copier

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/engine/owners"
)

// dropCapabilities takes them from the test's thread, which ends with the test.
func dropCapabilities(t *testing.T) rights {
	runtime.LockOSThread()
	var none [2]unix.CapUserData
	check(t, unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]))
	return rights{uid: uint32(os.Geteuid()), single: true, bare: true}
}

func (m *mirror) expect(t *testing.T, r Request, want []snapshot.Entry, ignored ...string) {
	t.Helper()
	got := &entries{}
	_, err := m.scan(r, got)
	check(t, err)
	diff := cmp.Diff(want, got.all, cmpopts.EquateEmpty(), cmpopts.IgnoreFields(snapshot.Entry{}, ignored...))
	if diff != "" {
		t.Errorf("the entries differ (-want +got):\n%s", diff)
	}
}

func TestWriteWithoutCapabilities(t *testing.T) {
	m := newMirror(t, "")
	m.from, m.may = m.to, dropCapabilities(t)
	m.target.rights = m.may
	want := []snapshot.Entry{
		{Path: "v", Type: snapshot.Dir, Mode: 0o500, UID: 999, GID: 998},
		{Path: "v/closed", Type: snapshot.Dir, UID: 1, GID: 2},
		{Path: "v/closed/device", Type: snapshot.CharDevice, Mode: 0o666, Major: 1, Minor: 3},
		{Path: "v/closed/file", Type: snapshot.File, UID: 3, Xattrs: []snapshot.Xattr{{Name: "user.a", Value: "b"}}},
		{Path: "v/closed/link", Type: snapshot.Symlink, Mode: 0o777, UID: 1, GID: 2, Link: "file"},
		{Path: "v/setuid", Type: snapshot.File, Mode: 0o6555},
	}
	for i := range want {
		want[i].ModTime = time.Unix(1e9, 5)
	}
	check(t, apply(m.target, want...), apply(m.target, want...))
	m.expect(t, Request{}, want)
	info, err := os.Stat(m.to + "/setuid")
	check(t, err)
	if info.Mode() != 0o755 || m.target.result().Lost != "" {
		t.Errorf("the program's real mode is %v; lost %q", info.Mode(), m.target.result().Lost)
	}
	check(t, apply(m.target, want[0], snapshot.Entry{Path: "v/closed", Type: snapshot.Removed}))
}

// Some files are as a runtime with capabilities has left them, others as gVisor's file server has.
func TestReadWithoutCapabilities(t *testing.T) {
	m := newMirror(t, t.TempDir())
	m.may, m.owner = dropCapabilities(t), &Owner{7, 7}
	in := func(name string) string { return m.from + "/" + name }
	check(t, os.Chmod(m.from, 0o755), os.Mkdir(in("a"), 0o700), os.WriteFile(in("a/f"), nil, 0o600),
		os.Link(in("a/f"), in("a/g")), os.Chmod(in("a/f"), 0), os.Chmod(in("a"), 0o600),
		os.Mkdir(in("b"), 0o700), os.Symlink("x", in("b/link")),
		owners.Write(in("b"), unix.S_IFDIR|0o700, owners.Record{UID: 9, GID: 8, Mode: 0o11}, nil))
	want := []snapshot.Entry{
		{Path: "v", Type: snapshot.Dir, Mode: 0o755, UID: 7, GID: 7},
		{Path: "v/a", Type: snapshot.Dir, Mode: 0o600, UID: 7, GID: 7},
		{Path: "v/a/f", Type: snapshot.File, UID: 7, GID: 7},
		{Path: "v/a/g", Type: snapshot.HardLink, UID: 7, GID: 7, Link: "v/a/f"},
		{Path: "v/b", Type: snapshot.Dir, Mode: 0o11, UID: 9, GID: 8},
		{Path: "v/b/link", Type: snapshot.Symlink, Mode: 0o777, UID: 9, GID: 8, Link: "x"},
	}
	for range 2 {
		m.base = nil
		m.expect(t, Request{Still: true}, want, "ModTime")
	}
	check(t, os.Chmod(in("b"), 0o700))
}
