package engine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

// testInitFiles checks that a running container has /.dockerenv and /etc/mtab, and that they are not its changes.
func testInitFiles(t *testing.T, e *testEngine) {
	for _, readOnly := range []bool{false, true} {
		created, err := e.ContainerCreate(t.Context(), &container.Config{Image: testImage, Cmd: []string{"fill", "1"}},
			&container.HostConfig{NetworkMode: "none", ReadonlyRootfs: readOnly}, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := e.ContainerStart(t.Context(), created.ID, container.StartOptions{}); err != nil {
			t.Fatal(err)
		}

		for path, want := range map[string]string{"/.dockerenv": ".dockerenv 755 ", "/etc/mtab": " /proc/mounts\n"} {
			if got, err := e.get(t, created.ID, path); err != nil || !strings.Contains(got, want) {
				t.Errorf("read-only %t: %s is %q, %v, want %q", readOnly, path, got, err, want)
			}
		}

		changes, err := e.ContainerDiff(t.Context(), created.ID)
		got := fmt.Sprint(changes)
		if err != nil || strings.Contains(got, "dockerenv") || strings.Contains(got, "/etc") {
			t.Errorf("read-only %t: the changes are %s, %v, want no init files", readOnly, got, err)
		}

		if err := e.ContainerRemove(t.Context(), created.ID, container.RemoveOptions{Force: true}); err != nil {
			t.Error(err)
		}
	}
}
