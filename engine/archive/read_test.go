package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const fileCount = 2000

// smallFiles returns a directory with fileCount files.
func smallFiles(t *testing.T) string {
	dir := t.TempDir()
	for i := range fileCount {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte("small"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A copy in the container's mount namespace has a goroutine that is locked to its thread. That thread must not be woken
// for each file.
func TestSmallFilesNeedFewThreadSwitches(t *testing.T) {
	from := smallFiles(t)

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
		if switches > 2*fileCount {
			t.Errorf("%s of %d files has switched threads %d times, want at most twice each", r.Do, fileCount, switches)
		}
		_, archive, _ = bytes.Cut(out.Bytes(), []byte("\n"))
	}
}

// countedFile counts its writes. Like a file, it has ReadFrom.
type countedFile struct{ writes, bytes int }

func (f *countedFile) Write(b []byte) (int, error) {
	f.writes++
	f.bytes += len(b)
	return len(b), nil
}

func (f *countedFile) ReadFrom(r io.Reader) (int64, error) { return io.Copy(struct{ io.Writer }{f}, r) }

// Each write wakes the node, which passes it on through two more connections.
func TestSmallFilesShareWrites(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	var file countedFile
	out := buffered(&file)

	if err := errors.Join(read(smallFiles(t), nil, out), out.Flush()); err != nil {
		t.Fatal(err)
	}

	if want := file.bytes/bufferSize + 1; file.bytes < bufferSize || file.writes > want {
		t.Errorf("an archive of %d bytes took %d writes, want %d", file.bytes, file.writes, want)
	}
}
