package gofer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/lisafs"

	"github.com/meshswarm/meshswarm/engine/owners"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestOwners(t *testing.T) {
	dir := tempDir(t)
	k := start(t, dir, Config{UID: 7, GID: 7}, Mount{}, true)
	other := start(t, dir, Config{UID: 7, GID: 7}, Mount{}, true)
	for name, c := range map[string]struct {
		mode    linux.FileMode
		id      uint32
		machine string
	}{
		"plain": {0o644, 7, "644"}, "read-only": {0o444, 7, "444"}, "other's": {0o400, 9, "400+"},
		"closed": {0, 7, "400+"}, "setuid": {0o6755, 0, "755+"},
	} {
		k.create(name, c.mode, c.id)
		equal(t, name, other.shown(name), fmt.Sprintf("%d:%[1]d %o", c.id, uint32(c.mode)))
		equal(t, name+" on the machine", onMachine(filepath.Join(dir, name)), c.machine)
	}
	check(chown(k.at("setuid"), 5))
	equal(t, "after chown", k.shown("setuid"), "5:5 755")
	check(chown(k.at("other's"), 7))
	equal(t, "given back", onMachine(dir+"/other's"), "400")
	check(errors.Join(chown(k.at("closed"), 9), os.Chmod(dir+"/closed", 0o600)))
	equal(t, "after chmod on the machine", k.shown("closed"), "9:9 600")

	must(k.root.MkdirAt(ctx, "d", 0o2750, 9, 9))
	must(k.at("d").LinkAt(ctx, k.at("closed").ID(), "hard"))
	check(chmod(k.at("d/hard"), 0o4711))
	equal(t, "directory", other.shown("d"), "9:9 2750")
	equal(t, "hard link", other.shown("closed"), "9:9 4711")
	must(k.at("d").SymlinkAt(ctx, "link", "hard", 3, 3))
	equal(t, "own link", k.shown("d/link"), "3:3 777")
	equal(t, "another task's link", other.shown("d/link"), "9:9 777")
	equal(t, "target", must(other.at("d/link").ReadLinkAt(ctx)), "hard")

	start(t, dir, Config{UID: 4, GID: 4}, Mount{Volume: true}, true).create("kept", 0o644, 4)
	equal(t, "in a volume", k.shown("kept"), "4:4 644")
}

func TestRealOwners(t *testing.T) {
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "root")
	}
	dir := tempDir(t)
	k := start(t, dir, Config{Real: true}, Mount{Volume: true}, true)
	must(k.root.MkdirAt(ctx, "d", 0, 9, 9))
	k.create("d/f", 0o4700, 8)
	must(k.root.SymlinkAt(ctx, "link", "d", 3, 3))
	equal(t, "file", k.shown("d/f")+" "+onMachine(dir+"/d/f"), "8:8 4700 4700")
	equal(t, "directory", k.shown("d")+" "+onMachine(dir+"/d"), "9:9 0 0")
	equal(t, "link", k.shown("link"), "3:3 777")

	single := start(t, dir, Config{UID: 7, GID: 7}, Mount{}, true)
	check(chown(single.at("d"), 7))
	equal(t, "another account's", single.shown("d"), "65534:65534 0")
	equal(t, "its chmod", chmod(single.at("d"), 0o777), error(unix.EPERM))
}

// countEntries reads a directory from its start until the result is empty: a pending signal cuts getdents short.
func countEntries(dir lisafs.ClientFD) int {
	const size = 4096
	count := 0
	batch := must(dir.Getdents64(ctx, -size)) // a negative size rewinds
	for len(batch) > 0 {
		count += len(batch)
		batch = must(dir.Getdents64(ctx, size))
	}
	return count
}

// Another runtime has left files that the account cannot use as they are.
func TestClosedModes(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		dir := tempDir(t)
		record := owners.Record{UID: 9}.Encode(0o600)
		check(errors.Join(os.MkdirAll(dir+"/closed/moved", 0o700), os.Mkdir(dir+"/listed", 0o500),
			os.WriteFile(dir+"/closed/f", []byte("data"), 0o600), os.WriteFile(dir+"/key", nil, 0o400),
			unix.Setxattr(dir+"/closed/f", owners.Attribute, record, 0),
			os.Chmod(dir+"/closed/f", 0), os.Chmod(dir+"/closed/moved", 0o500), os.Chmod(dir+"/closed", 0)))
		k := start(t, dir, Config{UID: 7, GID: 7}, Mount{ReadOnly: readOnly}, true)
		equal(t, "file", k.shown("closed/f"), "9:0 0")
		_, fd, err := k.at("closed/f").OpenAt(ctx, unix.O_RDONLY)
		check(errors.Join(err, unix.Close(fd)))
		id, fd, err := k.at("closed").OpenAt(ctx, unix.O_RDONLY)
		check(err)
		open := k.NewFD(id)
		check(errors.Join(unix.Flock(fd, unix.LOCK_SH), unix.Close(fd)))
		equal(t, "entries", countEntries(open), 2)
		check(open.Sync(ctx))
		if readOnly {
			equal(t, "read-only directory", onMachine(dir+"/closed"), "0")
			equal(t, "chmod", chmod(k.at("key"), 0o600), error(unix.EROFS))
			continue
		}
		check(k.at("closed").RenameAt(ctx, "moved", k.at("listed").ID(), "moved", 0))
		k.create("listed/moved/new", 0o400, 0)
		check(k.at("listed/moved").UnlinkAt(ctx, "new", 0))
		check(setStat(k.at("key"), linux.Statx{Mask: unix.STATX_SIZE, Size: 5}))
		for path, want := range map[string]string{
			"closed": "7:7 0", "closed/f": "9:0 0", "listed": "7:7 500", "listed/moved": "7:7 500", "key": "7:7 400",
		} {
			equal(t, path, k.shown(path), want)
		}
	}
}

func TestFileSystemWithoutAttributes(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("ramfs", dir, "ramfs", 0, ""); err != nil {
		skiptest.Lacks(t, "the right to mount: %v", err)
	}
	t.Cleanup(func() { check(unix.Unmount(dir, unix.MNT_DETACH)) })
	k := start(t, dir, Config{UID: 7, GID: 7}, Mount{Volume: true}, true)
	must(k.root.MkdirAt(ctx, "d", 0, 9, 9))
	k.create("d/f", 0o4100, 9)
	check(errors.Join(chown(k.at("d/f"), 8), setStat(k.at("d/f"), linux.Statx{Mask: unix.STATX_SIZE})))
	equal(t, "directory", k.shown("d"), "7:7 0")
	equal(t, "file", k.shown("d/f"), "7:7 100")
}

func TestXattrs(t *testing.T) {
	k := start(t, tempDir(t), Config{}, Mount{}, true)
	k.create("f", 0o400, 9)
	f := k.at("f")
	check(f.SetXattr(ctx, "user.own", "value", 0))
	equal(t, "value", must(f.GetXattr(ctx, "user.own", 0)), "value")
	names := must(f.ListXattr(ctx, 0))
	equal(t, "listed", slices.Contains(names, "user.own") && !slices.Contains(names, owners.Attribute), true)
	_, err := f.GetXattr(ctx, owners.Attribute, 0)
	equal(t, "get ours", err, error(unix.ENODATA))
	equal(t, "set ours", f.SetXattr(ctx, owners.Attribute, "", 0), error(unix.EPERM))
	equal(t, "remove ours", f.RemoveXattr(ctx, owners.Attribute), error(unix.EPERM))
	equal(t, "set an ACL", f.SetXattr(ctx, "system.posix_acl_access", "", 0), error(unix.EOPNOTSUPP))
	equal(t, "a name that ends early", f.RemoveXattr(ctx, owners.Attribute+"\x00"), error(unix.EINVAL))
	check(f.RemoveXattr(ctx, "user.own"))
	equal(t, "file", k.shown("f"), "9:9 400")
}

func TestPipes(t *testing.T) {
	dir := tempDir(t)
	a, b := start(t, dir, Config{}, Mount{}, true), start(t, dir, Config{}, Mount{}, true)
	must(a.root.MknodAt(ctx, "pipe", unix.S_IFIFO|0o400, 9, 9, 0, 0))
	_, _, err := b.at("pipe").OpenAt(ctx, unix.O_WRONLY)
	equal(t, "without a reader", err, error(unix.ENXIO))
	_, r, err := a.at("pipe").OpenAt(ctx, unix.O_RDONLY)
	check(err)
	_, w, err := b.at("pipe").OpenAt(ctx, unix.O_WRONLY)
	check(err)
	must(unix.Write(w, []byte("abc")))
	equal(t, "bytes", must(unix.Read(r, make([]byte, 9))), 3)
	equal(t, "pipe", a.shown("pipe"), "9:9 400")
	_, err = a.root.MknodAt(ctx, "device", unix.S_IFCHR|0o600, 0, 0, 3, 1)
	equal(t, "device", err, error(unix.EPERM))
}

func TestSockets(t *testing.T) {
	dir := filepath.Join(tempDir(t), strings.Repeat("long", 40))
	check(os.Mkdir(dir, 0o700))
	a, b := start(t, dir, Config{Sockets: true}, Mount{}, true), start(t, dir, Config{Sockets: true}, Mount{}, true)
	without := start(t, dir, Config{}, Mount{}, true) // later, it would inherit the socket
	_, bound, err := a.root.BindAt(ctx, unix.SOCK_STREAM, "s", 0o755, 9, 9)
	check(errors.Join(err, bound.Listen(ctx, 9), chmod(a.at("s"), 0o060)))
	equal(t, "socket", a.shown("s"), "9:9 60")
	_, err = bound.Accept(ctx)
	equal(t, "without a client", err, error(unix.EAGAIN))
	client := must(b.at("s").Connect(ctx, unix.SOCK_STREAM, 0, 0, nil))
	must(unix.Write(client, []byte("abc")))
	equal(t, "bytes", must(unix.Read(must(bound.Accept(ctx)), make([]byte, 9))), 3)

	_, err = without.at("s").Connect(ctx, unix.SOCK_STREAM, 0, 0, nil)
	equal(t, "connect without Sockets", err, error(unix.EPERM))
	_, _, err = without.root.BindAt(ctx, unix.SOCK_STREAM, "other", 0o755, 0, 0)
	equal(t, "bind without Sockets", err, error(unix.EPERM))

	waiting := must(b.at("s").Connect(ctx, unix.SOCK_STREAM, 0, 0, nil))
	bound.Close(ctx)
	polltest.Within(t, 30*time.Second, "the socket is closed", func() bool {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(waiting), Events: unix.POLLIN}}, 0)
		return n > 0
	})
}

// No Landlock helps the server here.
func TestStaysInside(t *testing.T) {
	top := tempDir(t)
	dir, outside := top+"/mount", top+"/outside"
	check(errors.Join(os.MkdirAll(dir+"/d", 0o755), os.Mkdir(outside, 0o755), os.WriteFile(dir+"/d/f", nil, 0o644),
		os.WriteFile(outside+"/f", []byte("data"), 0o644), unix.Setxattr(outside+"/f", "user.x", []byte("x"), 0)))
	at, listener := must(os.Open(outside)), must(unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0))
	defer at.Close()
	check(errors.Join(unix.Bind(listener, &unix.SockaddrUnix{Name: owners.Path(int(at.Fd())) + "/s"}),
		unix.Listen(listener, 9), unix.Mknod(dir+"/d/s", unix.S_IFSOCK|0o600, 0)))
	state := func() (all [3]unix.Stat_t) {
		for i, name := range []string{"", "/f", "/s"} {
			check(unix.Stat(outside+name, &all[i]))
		}
		return all
	}
	before := state()
	k := start(t, dir, Config{Sockets: true, Real: os.Getuid() == 0}, Mount{Volume: true}, false)
	for _, name := range []string{"..", ".", "../outside", outside, "..\x00"} {
		_, walk := k.root.Walk(ctx, name)
		_, stat := k.root.WalkStat(ctx, []string{name})
		_, _, bind := k.root.BindAt(ctx, unix.SOCK_STREAM, name, 0o600, 0, 0)
		if rename := k.root.RenameAt(ctx, "d", k.root.ID(), name, 0); walk == nil || stat == nil || bind == nil ||
			rename == nil {
			t.Errorf("%q: %v, %v, %v, %v", name, walk, stat, bind, rename)
		}
	}
	// Another task puts links in the place of what this one has found.
	files := []*lisafs.ClientFD{k.at("d"), k.at("d/f"), k.at("d/s")}
	check(errors.Join(os.Rename(dir+"/d", dir+"/old"), os.Symlink(outside, dir+"/d")))
	for _, name := range []string{"f", "s", "new"} {
		check(os.Symlink(outside+"/"+name, dir+"/"+name))
		files = append(files, k.at(name))
	}
	equal(t, "steps through a link", len(must(k.root.WalkStat(ctx, []string{"d", "f"}))), 1)
	_, _, _, err := k.root.OpenCreateAt(ctx, "new", unix.O_RDWR, 0o600, 0, 0)
	equal(t, "create through a link", err, error(unix.EEXIST))
	_, _, err = k.root.BindAt(ctx, unix.SOCK_STREAM, "new", 0o600, 0, 0)
	equal(t, "bind through a link", err, error(unix.EADDRINUSE))
	for i, f := range append(files, k.at("d")) {
		_, _, _ = chmod(f, 0o777), chown(f, 9), setStat(f, linux.Statx{Mask: unix.STATX_SIZE | unix.STATX_MTIME})
		_, _ = f.RemoveXattr(ctx, "user.x"), f.SetXattr(ctx, "user.y", "y", 0)
		_, _ = k.root.LinkAt(ctx, f.ID(), fmt.Sprint("hard", i))
		_, _ = f.MkdirAt(ctx, "made", 0o700, 0, 0)
		_, _, _ = f.OpenAt(ctx, unix.O_RDWR|unix.O_TRUNC)
		_, _ = f.Connect(ctx, unix.SOCK_STREAM, 0, 0, nil)
		if _, err := f.GetXattr(ctx, "user.x", 0); err == nil {
			t.Errorf("file %d has the attribute of the one outside", i)
		}
	}
	equal(t, "the files outside", state(), before)
	_, _, err = unix.Accept(listener)
	equal(t, "the socket outside", err, error(unix.EAGAIN))
}

func TestClosesDescriptors(t *testing.T) {
	k := start(t, tempDir(t), Config{Sockets: true}, Mount{Volume: true}, true)
	count := func() int { return len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", k.pid)))) }
	must(k.root.WalkStat(ctx, []string{""}))
	before := count()
	var ids []lisafs.FDID
	keep := func(i lisafs.Inode, _ error) { ids = append(ids, i.ControlFD) }
	for range 2 { // the second time, all exist
		keep(k.root.MkdirAt(ctx, "d", 0, 1, 1))
		keep(k.root.SymlinkAt(ctx, "link", "d", 1, 1))
		keep(k.root.MknodAt(ctx, "pipe", unix.S_IFIFO, 1, 1, 0, 0))
		i, open, _, err := k.root.OpenCreateAt(ctx, "f", unix.O_RDWR, 0, 1, 1)
		keep(i, err)
		ids = append(ids, open)
		keep(k.root.LinkAt(ctx, ids[3], "hard"))
		f := k.NewFD(ids[3])
		check(setStat(&f, linux.Statx{Mask: unix.STATX_SIZE}))
		i, bound, err := k.root.BindAt(ctx, unix.SOCK_STREAM, "s", 0, 1, 1)
		keep(i, err)
		if err == nil {
			check(bound.Listen(ctx, 1))
			bound.Close(ctx)
		}
		_, _ = k.root.WalkStat(ctx, []string{"d", "missing"})
	}
	for _, id := range slices.DeleteFunc(ids, func(id lisafs.FDID) bool { return !id.Ok() }) {
		k.CloseFD(ctx, id, true)
	}
	polltest.Within(t, 30*time.Second, "all descriptors are closed", func() bool { return count() <= before })
}
