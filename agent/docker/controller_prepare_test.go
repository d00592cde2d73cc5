package docker_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/agent/task/tasktest"
)

// A node that was killed while it started a sandbox finds one that seems to run, never answers, and then ends.
func TestPrepareReplacesAnInheritedSandbox(t *testing.T) {
	t.Parallel()
	n := newNode(t, engine(t), nil)
	at := attach(tasktest.NewTask("run"), "net1", "10.0.16.10/24")
	before, err := n.life(t).Controller(at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = before.Remove(context.Background()) })
	if err := before.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	silent := listenInPlaceOf(t, filepath.Join(n.cfg.Dir, "sandboxes", at.Task.ID, sandbox.SocketFile))

	after, err := n.life(t).Controller(at)
	if err != nil {
		t.Fatal(err)
	}
	prepared := make(chan error, 1)
	go func() { prepared <- after.Prepare(t.Context()) }()
	request, err := silent.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer request.Close()
	n.killSandbox(t, at.Task.ID)
	if err := <-prepared; err != nil {
		t.Fatalf("prepare: %v", err)
	}
	if err := after.Start(t.Context()); err != nil {
		t.Errorf("start: %v", err)
	}
}

// listenInPlaceOf replaces a socket, whose path may be too long to bind.
func listenInPlaceOf(t *testing.T, path string) net.Listener {
	t.Helper()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	l, err := net.Listen("unixpacket", dir+"/socket")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	if err := os.Rename(dir+"/socket", path); err != nil {
		t.Fatal(err)
	}
	return l
}
