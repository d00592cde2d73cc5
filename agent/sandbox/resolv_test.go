package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
