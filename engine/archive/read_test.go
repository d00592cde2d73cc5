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
func smallFiles(t testing.TB) string {
	dir := t.TempDir()
	for i := range fileCount {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte("small"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A copy in the container's mount namespace has a goroutine that is locked to its thread. That thread should not be
// woken for each file, so expect fewer than two switches per file. Waits for a busy disk count as switches too.
func BenchmarkSmallFiles(b *testing.B) {
	read := Request{Do: Read, Path: smallFiles(b)}
	answer, _ := copyInNamespace(b, read, nil)
	_, archive, _ := bytes.Cut(answer, []byte("\n"))

	measure := func(b *testing.B, run func() int64) {
		var switches int64
		for b.Loop() {
			switches += run()
		}
		b.ReportMetric(float64(switches)/float64(b.N*fileCount), "switches/file")
	}
	b.Run("read", func(b *testing.B) {
		measure(b, func() int64 {
			_, switches := copyInNamespace(b, read, nil)
			return switches
		})
	})
	b.Run("write", func(b *testing.B) {
		measure(b, func() int64 {
			_, switches := copyInNamespace(b, Request{Do: Write, Path: b.TempDir()}, archive)
			return switches
		})
	})
}

// copyInNamespace carries out a request in a process of its own, and returns its output and its thread switches.
func copyInNamespace(b *testing.B, r Request, input []byte) (output []byte, switches int64) {
	r.Root = "/"
	r.Namespace = "/proc/self/ns/mnt"
	args, err := r.Args()
	if err != nil {
		b.Fatal(err)
	}

	var out, failure bytes.Buffer
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout = &out
	cmd.Stderr = &failure
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if err := cmd.Start(); err != nil {
		skiptest.Lacks(b, "needs user namespaces: %v", err)
	}
	if err := cmd.Wait(); err != nil {
		b.Fatalf("%s: %v: %s", r.Do, err, &failure)
	}

	return out.Bytes(), int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Nvcsw)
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
