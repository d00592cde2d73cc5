package service

import (
	"archive/tar"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestCopySourceIsAbsoluteOnWindows(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	if err := errors.Join(os.Mkdir("scripts", 0o700), os.WriteFile("dump.sql", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for from, want := range map[string]string{
		"dump.sql": "/dump.sql", "./scripts": "/scripts", "scripts/": "/scripts/", "scripts/.": "/scripts/.", ".": "/.",
	} {
		source, err := new(copier).localSource(from, "windows")
		if err != nil || source.Path != dir+filepath.FromSlash(want) {
			t.Errorf("%s: %q, %v", from, source.Path, err)
		}
	}
}

// An archive cannot hold a socket, so that of a socket is empty.
func TestCopyOfNothingFails(t *testing.T) {
	t.Chdir(t.TempDir())
	socket, err := net.Listen("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Docker-Container-Path-Stat", "e30=") // {}
		_, _ = w.Write(make([]byte, 2*tarBlock))
	}))
	defer node.Close()
	engine, err := client.NewClientWithOpts(client.WithHost("tcp://" + node.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	c := copier{p: &command.Program{}, engine: engine}
	if err := c.upload(t.Context(), "socket", "/socket"); !errors.Is(err, errEmptyArchive) {
		t.Errorf("to a task: %v", err)
	}
	if err := c.download(t.Context(), "/socket", "copy"); !errors.Is(err, errEmptyArchive) {
		t.Errorf("from a task: %v", err)
	}
	if err := errors.Join(os.WriteFile("empty", nil, 0o600), c.upload(t.Context(), "empty", "/empty")); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

func TestCopyIsCompressedOnlyBetweenMachines(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	for _, c := range []struct{ network, address, want string }{
		{"unix", "socket", ""}, {"tcp", "127.0.0.1:0", "zstd,gzip"},
	} {
		listener, err := net.Listen(c.network, c.address)
		if err != nil {
			t.Fatal(err)
		}
		asked := make(chan string, 1)
		node := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if filepath.Base(r.URL.Path) == "archive" {
				asked <- r.Header.Get("Accept-Encoding")
			}
		})}
		go func() { _ = node.Serve(listener) }()
		defer node.Close()

		engine, err := TaskEngine(&command.Program{Host: c.network + "://" + listener.Addr().String()}, "t1")
		if err != nil {
			t.Fatal(err)
		}
		_, _, err = engine.CopyFromContainer(t.Context(), taskContainer, "/") // the answer is no archive
		if len(asked) == 0 {
			t.Fatalf("%s: the node was not asked: %v", c.network, err)
		}
		if got := <-asked; got != c.want {
			t.Errorf("%s: the copy accepts the encodings %q, want %q", c.network, got, c.want)
		}
	}
}

func TestBrokenCopyNamesItsFragment(t *testing.T) {
	t.Chdir(t.TempDir())
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Docker-Container-Path-Stat", "e30=") // {}
		_ = tar.NewWriter(w).WriteHeader(&tar.Header{Name: "dump", Size: 100, Mode: 0o600})
	}))
	defer node.Close()
	engine, err := client.NewClientWithOpts(client.WithHost("tcp://" + node.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	c := copier{p: &command.Program{}, engine: engine}

	err = c.download(t.Context(), "/dump", "copy")

	if want := "copy may now be incomplete"; err == nil || !strings.Contains(c.p.DescribeError(err), want) {
		t.Errorf("half a download ends with %v, want %q", err, want)
	}
}
