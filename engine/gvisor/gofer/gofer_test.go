package gofer

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/context"
	"gvisor.dev/gvisor/pkg/lisafs"
	"gvisor.dev/gvisor/pkg/unet"
	"gvisor.dev/gvisor/runsc/config"

	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/owners"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const serverName = "test-gofer"

func TestMain(m *testing.M) {
	landlock.Main()
	if os.Args[0] != serverName {
		os.Exit(m.Run())
	}
	var c Config
	err := json.Unmarshal([]byte(os.Args[1]), &c)
	if err == nil {
		err = serve(c, func(sockets bool) error {
			if config.CgoEnabled { // the race detector and the C library make calls of their own
				return nil
			}
			err := installFilter(sockets)
			if len(c.Mounts) == 0 && err == nil {
				_, err = unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
			}
			return err
		})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	unix.Exit(0)
}

var ctx = context.Background()

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func command(c Config) *exec.Cmd {
	cmd := exec.Command(must(os.Executable()), string(must(json.Marshal(c))))
	cmd.Args[0], cmd.Stderr = serverName, os.Stderr
	return cmd
}

// task is a sentry with one mount, whose server has no capabilities unless it is Real.
type task struct {
	*lisafs.Client
	root lisafs.ClientFD
	pid  int
}

// start serves a path. With landlock the server is under Landlock, if the machine has it.
func start(t *testing.T, source string, c Config, m Mount, hasLandlock bool) *task {
	t.Helper()
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	files := []*os.File{must(os.OpenFile(source, unix.O_PATH, 0)), os.NewFile(uintptr(pair[1]), "conn")}
	m.Source, m.Conn = 3, 4
	c.Mounts = []Mount{m}
	cmd := command(c)
	cmd.ExtraFiles = files
	var rules *landlock.Rules
	if hasLandlock && landlock.Check() == nil && !config.CgoEnabled {
		rules = must(landlock.New(landlock.NoNetwork))
		check(errors.Join(rules.AllowPaths(landlock.Execute, cmd.Path), rules.AllowPaths(landlock.Read, "/proc"),
			rules.Allow(files[0], landlock.Write)))
	}
	keep := uint32(0)
	if c.Real {
		keep = 1<<(unix.CAP_FSETID+1) - 1
	}
	check(errors.Join(rules.Start(cmd, keep), files[0].Close(), files[1].Close()))
	client, root, _, err := lisafs.NewClient(must(unet.NewSocket(pair[0])))
	check(err)
	t.Cleanup(func() {
		client.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the server: %v", err)
		}
	})
	if !config.CgoEnabled {
		check(client.StartChannels())
	}
	return &task{client, client.NewFD(root.ControlFD), cmd.Process.Pid}
}

// tempDir returns a directory that takes attributes, and is removed whatever the modes in it are.
func tempDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Setxattr(dir, "user.test", nil, 0); err != nil {
		skiptest.Lacks(t, "extended attributes in %s: %v", dir, err)
	}
	t.Cleanup(func() {
		_ = filepath.WalkDir(dir, func(path string, d os.DirEntry, _ error) error {
			if d.IsDir() {
				return os.Chmod(path, 0o700)
			}
			return nil
		})
	})
	return dir
}

func (k *task) at(path string) *lisafs.ClientFD {
	f := k.root
	for name := range strings.SplitSeq(path, "/") {
		if name != "." {
			f = k.NewFD(must(f.Walk(ctx, name)).ControlFD)
		}
	}
	return &f
}

// shown returns the owner and the mode that the task sees.
func (k *task) shown(path string) string {
	all := must(k.root.WalkStat(ctx, strings.Split(path, "/")))
	st := all[len(all)-1]
	return fmt.Sprintf("%d:%d %o", st.UID, st.GID, st.Mode&0o7777)
}

func (k *task) create(path string, mode linux.FileMode, id uint32) {
	dir := k.at(filepath.Dir(path))
	_, _, fd, err := dir.OpenCreateAt(ctx, filepath.Base(path), unix.O_RDWR, mode, lisafs.UID(id), lisafs.GID(id))
	check(err)
	must(unix.Write(fd, []byte("data")))
	check(unix.Close(fd))
}

func setStat(f *lisafs.ClientFD, st linux.Statx) error {
	failed, cause, err := f.SetStat(ctx, &st)
	if failed != 0 {
		return cause
	}
	return err
}

func chmod(f *lisafs.ClientFD, mode uint16) error {
	return setStat(f, linux.Statx{Mask: unix.STATX_MODE, Mode: mode})
}

func chown(f *lisafs.ClientFD, id uint32) error {
	return setStat(f, linux.Statx{Mask: ownerMask, UID: id, GID: id})
}

// onMachine returns a file's real mode, with a + if it has the attribute.
func onMachine(path string) string {
	var st unix.Stat_t
	check(unix.Lstat(path, &st))
	names := make([]byte, 1024)
	if strings.Contains(string(names[:must(unix.Llistxattr(path, names))]), owners.Attribute) {
		return fmt.Sprintf("%o+", st.Mode&0o7777)
	}
	return fmt.Sprintf("%o", st.Mode&0o7777)
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestFilterForbidsSockets(t *testing.T) {
	for _, sockets := range []bool{false, true} {
		err := command(Config{Sockets: sockets}).Run()
		equal(t, fmt.Sprintf("socket(2) works with Sockets %t (%v)", sockets, err), err == nil,
			sockets || config.CgoEnabled)
	}
}
