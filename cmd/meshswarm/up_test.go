package main

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
	if write.Close(); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	for buf := make([]byte, 4096); !strings.Contains(said.String(), "DOCKER_HOST"); {
		n, err := read.Read(buf)
		if said.Write(buf[:n]); err != nil {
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

// TestUpArgs: a node in the background, or in a lab, has all the flags that up was given.
func TestUpArgs(t *testing.T) {
	o := newUpOptions()
	set := flag.NewFlagSet("up", flag.ContinueOnError)
	var names []string
	for _, f := range o.flags() {
		if err := f.Apply(set); err != nil {
			t.Fatal(err)
		}
		names = append(names, f.Names()[0])
	}
	values := map[string]string{"": "true", "duration": "3s", "int": "3", "list": "a=3", "string": "3", "uint": "3"}
	for _, f := range o.flags() {
		kind, _ := flagKind(f)
		if err := set.Set(f.Names()[0], values[kind]); err != nil {
			t.Fatal(err)
		}
	}
	args := o.args()
	for _, name := range names {
		own := slices.Contains([]string{"detach", "ready-fd", "token"}, name)
		if slices.Contains(args, "--"+name) == own {
			t.Errorf("--%s is for the process that starts the node: %t; the node gets %q", name, own, args)
		}
	}
	if again := newUpOptions(); again.DataDir == o.DataDir || o.Token != "3" || o.ElectionTimeout != 3*time.Second {
		t.Errorf("the flags do not set the options: %+v", o)
	}
}

func TestWithPort(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "1.2.3.4": "1.2.3.4:2377", "1.2.3.4:5": "1.2.3.4:5", "host": "host:2377", "::1": "[::1]:2377",
		"[::1]": "[::1]:2377", "[::1]:5": "[::1]:5",
	} {
		if got := withPort(in, "2377"); got != want {
			t.Errorf("%q: %q, not %q", in, got, want)
		}
	}
}

// Containers inherit the hard limit, and may ask for core dumps.
func TestNoCoreKeepsHardLimit(t *testing.T) {
	var before, after unix.Rlimit
	if err := errors.Join(unix.Getrlimit(unix.RLIMIT_CORE, &before), noCore(),
		unix.Getrlimit(unix.RLIMIT_CORE, &after)); err != nil {
		t.Fatal(err)
	}
	if after.Cur > 1 || after.Max != before.Max {
		t.Errorf("%+v, before %+v", after, before)
	}
}
