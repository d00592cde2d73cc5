package shim

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func listen(t *testing.T, dir string) *net.UnixListener {
	t.Helper()
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, socketFile), Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// shortDir is a directory whose path is short enough for a socket.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "shim")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Descriptors arrive with their request, however long it is.
func TestDescriptors(t *testing.T) {
	dir := shortDir(t)
	ln := listen(t, dir)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	sent := request{Do: doExec, Stdout: true, Args: []string{strings.Repeat("x", 300_000)}}
	failed := make(chan error, 1)
	go func() {
		c, err := Client{dir}.dial(t.Context())
		if err == nil {
			err = errors.Join(send(c, sent, w), c.Close())
		}
		failed <- errors.Join(err, w.Close())
	}()
	c, err := ln.AcceptUnix()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got, files, err := receive(c)
	if err != nil || got.Do != sent.Do || !got.Stdout || got.Args[0] != sent.Args[0] || len(files) != 1 {
		t.Fatalf("%s, %d files, %v", got.Do, len(files), err)
	}
	if err := <-failed; err != nil {
		t.Error(err)
	}
	if _, err := files[0].WriteString("through the pipe"); err != nil {
		t.Error(err)
	}
	closeAll(files)
	if data, err := io.ReadAll(r); err != nil || string(data) != "through the pipe" {
		t.Errorf("%q, %v", data, err)
	}
}

func TestRequestTooLarge(t *testing.T) {
	if err := send(nil, request{Args: []string{strings.Repeat("x", maxRequest)}}); err == nil {
		t.Error("a request above the limit is sent")
	}
}

// The end of a container is known from its shim, and from the file that a shim leaves.
func TestFollow(t *testing.T) {
	dir := shortDir(t)
	s := &shim{dir: dir, started: make(chan struct{}), ended: make(chan struct{}), pid: 42}
	ln := listen(t, dir)
	go func() {
		c, err := ln.AcceptUnix()
		if err != nil {
			return
		}
		defer c.Close()
		s.answer(c)
	}()
	close(s.started)
	exit, err := Client{dir}.Follow(t.Context(), func(pid int) {
		if pid != 42 {
			t.Errorf("process ID %d", pid)
		}
		s.exit = Exit{Code: 3}
		close(s.ended)
	})
	if err != nil || exit.Code != 3 {
		t.Errorf("%+v, %v", exit, err)
	}
	_ = ln.Close()
	if err := writeExit(dir, Exit{Code: 4, Finished: time.Now()}); err != nil {
		t.Fatal(err)
	}
	exit, err = Client{dir}.Follow(t.Context(), func(int) { t.Error("it has started") })
	if err != nil || exit.Code != 4 {
		t.Errorf("%+v, %v", exit, err)
	}
	if err := Clean(dir); err != nil {
		t.Error(err)
	}
	if _, err := ReadExit(dir); !errors.Is(err, os.ErrNotExist) {
		t.Error(err)
	}
}
