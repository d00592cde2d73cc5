package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// oldKernelVariable makes the process that copies run without fchmodat2, which came with Linux 6.6.
const oldKernelVariable = "MESHSWARM_TEST_OLD_KERNEL"

func TestMain(m *testing.M) {
	if os.Getenv(oldKernelVariable) != "" {
		filter := []unix.SockFilter{
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
			{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FCHMODAT2, Jf: 1},
			{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
			{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		}
		program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
			uintptr(unsafe.Pointer(&program))); errno != 0 {
			panic(errno)
		}
	}
	Main()
	os.Exit(m.Run())
}

// TestWrite extracts archives in a root that is like an image: /var/run is a link to /run.
func TestWrite(t *testing.T) {
	file := func(name string) tar.Header { return tar.Header{Name: name, Mode: 0o666} }
	for _, c := range []struct {
		name      string
		entries   []tar.Header
		oldKernel bool
		path      string
		mode      fs.FileMode
	}{
		{name: "a file", entries: []tar.Header{file("new")}, path: "new", mode: 0o666},
		{name: "before Linux 6.6", entries: []tar.Header{file("new")}, oldKernel: true, path: "new", mode: 0o666},
		{name: "through an absolute link", entries: []tar.Header{file("var/run/new")}, path: "run/new", mode: 0o666},
		{
			name: "a directory without its parents", path: "a/b/c", mode: fs.ModeDir | 0o770,
			entries: []tar.Header{{Typeflag: tar.TypeDir, Name: "a/b/c/", Mode: 0o770}},
		},
		{
			name: "a hard link to an absolute name", path: "link", mode: 0o666,
			entries: []tar.Header{file("new"), {Typeflag: tar.TypeLink, Name: "link", Linkname: "/new", Mode: 0o666}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			var in, out bytes.Buffer
			w := tar.NewWriter(&in)
			args, err := Request{Do: Write, Path: "/", Root: root}.Args()
			for _, h := range c.entries {
				err = errors.Join(err, w.WriteHeader(&h))
			}
			if err := errors.Join(err, w.Close(), os.Mkdir(root+"/run", 0o755), os.Mkdir(root+"/var", 0o755),
				os.Symlink("/run", root+"/var/run")); err != nil {
				t.Fatal(err)
			}
			cmd := exec.Command("/proc/self/exe", args...)
			cmd.Stdin, cmd.Stderr, cmd.Env = &in, &out, []string{"GORACE=atexit_sleep_ms=0"}
			if c.oldKernel {
				cmd.Env = append(cmd.Env, oldKernelVariable+"=1")
			}
			cmd.SysProcAttr = &syscall.SysProcAttr{
				Cloneflags:  syscall.CLONE_NEWUSER,
				UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
				GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
			}
			if err := cmd.Start(); err != nil {
				skiptest.Lacks(t, "needs user namespaces: %v", err)
			}
			if err := cmd.Wait(); err != nil {
				t.Fatalf("%v: %s", err, &out)
			}
			info, err := os.Lstat(filepath.Join(root, c.path))
			if err != nil {
				t.Fatal(err)
			}
			if info.Mode() != c.mode {
				t.Errorf("the mode is %v, want %v", info.Mode(), c.mode)
			}
		})
	}
}
