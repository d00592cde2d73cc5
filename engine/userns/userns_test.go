package userns

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// On a machine without user namespaces, Check says so; elsewhere it succeeds.
func TestCheck(t *testing.T) {
	err := Check()
	if limit, _ := os.ReadFile("/proc/sys/user/max_user_namespaces"); string(limit) == "0\n" {
		if err == nil || errors.Is(err, ErrNoRights) {
			t.Errorf("user namespaces are switched off, and the check says: %v", err)
		}
		return
	}
	if err != nil {
		skiptest.Lacks(t, "this account cannot use user namespaces: %v", err)
	}
}

// The kernel's words for a limit of namespaces are those for a full disk.
func TestExplain(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{
		syscall.ENOSPC: "switched off", syscall.EPERM: "may not use", syscall.ENOMEM: "cannot allocate memory",
	} {
		if err := explain(&os.PathError{Op: "fork/exec", Err: errno}); !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %s", errno, err, want)
		}
	}
}
