package engine_test

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// testFollow: a followed log has every line of a burst that is fifty times as large as a file.
func testFollow(t *testing.T, e *testEngine) {
	var lines strings.Builder
	for i := range 3000 {
		fmt.Fprintln(&lines, "line", i)
	}
	for _, files := range []string{"1", "3"} {
		log := container.LogConfig{Config: map[string]string{"max-size": "4k", "max-file": files}}
		c, err := e.ContainerCreate(t.Context(),
			&container.Config{Image: testImage, Cmd: []string{"read", "/dev/stdin"}, OpenStdin: true, StdinOnce: true},
			&container.HostConfig{NetworkMode: "none", LogConfig: log}, nil, nil, "")
		if err == nil {
			err = e.ContainerStart(t.Context(), c.ID, container.StartOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		r, err := e.ContainerLogs(t.Context(), c.ID, container.LogsOptions{ShowStdout: true, Follow: true})
		if err != nil {
			t.Fatal(err)
		}
		polltest.Until(t, "the log's reader", func() bool {
			open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", e.process.Process.Pid))
			return slices.ContainsFunc(open, func(fd string) bool {
				path, _ := os.Readlink(fd)
				return strings.HasSuffix(path, c.ID[:12]+"/"+shim.LogFile)
			})
		})
		a, err := e.ContainerAttach(t.Context(), c.ID, container.AttachOptions{Stream: true, Stdin: true, Stderr: true})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(a.Conn, lines.String())
		_ = a.CloseWrite()
		var got strings.Builder
		if _, err := stdcopy.StdCopy(&got, io.Discard, r); err != nil || got.String() != "0 "+lines.String()+"\n" {
			t.Errorf("%s files: %d lines, %v", files, strings.Count(got.String(), "\n"), err)
		}
		a.Close()
		_ = r.Close()
		if err := e.ContainerRemove(t.Context(), c.ID, container.RemoveOptions{Force: true}); err != nil {
			t.Error(err)
		}
	}
}
