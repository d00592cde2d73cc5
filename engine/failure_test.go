package engine_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// testGVisorFails runs an engine as systemd's MemoryDenyWriteExecute does. SELinux without execmem has the same effect.
func testGVisorFails(t *testing.T, program string) {
	if _, err := unix.PrctlRetInt(unix.PR_GET_MDWE, 0, 0, 0, 0); err != nil {
		skiptest.Lacks(t, "needs Linux 6.3 or later: %v", err)
	}
	t.Setenv("DENY_WRITE_EXECUTE", "1")
	e := newEngine(t, program, nil)
	c, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: []string{"exit", "0"}},
		&container.HostConfig{NetworkMode: "none"}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
	want := regexp.MustCompile(`execmem.*doctor.*: gVisor has failed: panic: mprotect .*/panic\.log\)$`)
	if !want.MatchString(fmt.Sprint(err)) {
		t.Errorf("start: %v", err)
	}
	if err := e.ContainerRemove(t.Context(), c.ID, container.RemoveOptions{Force: true}); err != nil {
		t.Error(err)
	}
}
