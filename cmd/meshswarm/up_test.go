package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestUpKeepsTokensOutOfLogs: the output of a node in the foreground goes into a service manager's log at every start.
func TestUpKeepsTokensOutOfLogs(t *testing.T) {
	dir, err := os.MkdirTemp("", "ms") // short, because a socket's path must be
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	if err := read.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	// Not in this process, which would become the node's parent.
	up := exec.CommandContext(t.Context(), "stubswarm", "up", "--data-dir", filepath.Join(dir, "d"),
		"--socket", filepath.Join(dir, "s"), "--listen-addr", "127.0.0.1")
	up.Stdout, up.Stderr = write, write
	err = up.Start()
	write.Close()
	if err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	for buf := make([]byte, 4096); !strings.Contains(said.String(), "DOCKER_HOST"); {
		n, err := read.Read(buf)
		said.Write(buf[:n])
		if err != nil {
			t.Fatalf("%v after: %s", err, said.String())
		}
	}
	if err := errors.Join(up.Process.Signal(syscall.SIGTERM), up.Wait()); err != nil {
		t.Error(err)
	}
	if text := said.String(); strings.Contains(text, "TOKEN-") || !strings.Contains(text, "join-token worker|manager") {
		t.Errorf("a start in the foreground says:\n%s", text)
	}
}
