package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestLastSandboxRestoresResolvConf(t *testing.T) {
	const before = "search example.test\nnameserver 127.0.0.53\nnameserver 127.0.0.11\nnameserver 192.0.2.53"
	path := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(path, []byte(before), 0o644); err != nil {
		t.Fatal(err)
	}
	var fds []int
	for range 2 {
		fd, servers, err := takeResolvConf(path)
		if got := fmt.Sprint(servers); err != nil || got != "[127.0.0.11:53 192.0.2.53:53]" {
			t.Fatalf("the former servers: %s, %v", got, err)
		}
		fds = append(fds, fd)
	}
	for _, fd := range fds {
		text, _ := os.ReadFile(path)
		if !strings.HasPrefix(string(text), "nameserver 127.0.0.12\nsearch example.test\n") ||
			strings.Contains(string(text), "\nnameserver") {
			t.Errorf("while a sandbox has it:\n%s", text)
		}
		restoreResolvConf(fd)
		unix.Close(fd)
	}
	if text, _ := os.ReadFile(path); string(text) != before {
		t.Errorf("at the end:\n%s", text)
	}
}

// On a restart, the engine may be rewriting the file just as the old sandbox ends.
func TestRestoreLeavesAFileOfTheEngine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	long := time.Now().Add(-time.Hour).Truncate(time.Second)
	if err := errors.Join(os.WriteFile(path, nil, 0o644), os.Chtimes(path, long, long)); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Open(path, unix.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	restoreResolvConf(fd)
	if info, err := os.Stat(path); err != nil || !info.ModTime().Equal(long) {
		t.Errorf("the file was truncated again, and with it what the engine writes: %v", err)
	}
}
