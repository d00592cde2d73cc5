package archive

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// A copy in the container's mount namespace has a goroutine that is locked to its thread. That thread must not be woken
// for each file.
func TestSmallFilesNeedFewThreadSwitches(t *testing.T) {
	const files = 2000
	from := t.TempDir()
	for i := range files {
		if err := os.WriteFile(filepath.Join(from, fmt.Sprint(i)), []byte("small"), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	var archive []byte
	for _, r := range []Request{{Do: Read, Path: from}, {Do: Write, Path: t.TempDir()}} {
		r.Root = "/"
		r.Namespace = "/proc/self/ns/mnt"
		args, err := r.Args()
		if err != nil {
			t.Fatal(err)
		}

		var out, failure bytes.Buffer
		cmd := exec.Command("/proc/self/exe", args...)
		cmd.Stdin = bytes.NewReader(archive)
		cmd.Stdout = &out
		cmd.Stderr = &failure
		cmd.Env = []string{"GORACE=atexit_sleep_ms=0"}
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}
		if err := cmd.Start(); err != nil {
			skiptest.Lacks(t, "needs user namespaces: %v", err)
		}
		if err := cmd.Wait(); err != nil {
			t.Fatalf("%s: %v: %s", r.Do, err, &failure)
		}

		switches := cmd.ProcessState.SysUsage().(*syscall.Rusage).Nvcsw
		t.Log(r.Do, switches, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime())
		if switches > 2*files {
			t.Errorf("%s of %d files has switched threads %d times, want at most %d", r.Do, files, switches, 2*files)
		}
		_, archive, _ = bytes.Cut(out.Bytes(), []byte("\n"))
	}
}
