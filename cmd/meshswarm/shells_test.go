package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// shells load the completion as `completion --help` says. Each prints "loaded" at the end, written so that the echo of
// the command does not contain the word.
var shells = []struct {
	name string
	args []string
	load string
}{
	{"bash", []string{"--norc", "--noprofile", "-i"}, "source <(meshswarm completion bash); echo loa''ded"},
	{"zsh", []string{"-f", "-i"}, "autoload -Uz compinit && compinit -u -D; source <(meshswarm completion zsh); " +
		"echo loa''ded"},
	{"fish", []string{"--no-config", "-i"}, "meshswarm completion fish | source; echo loa''ded"},
}

// TestShells presses the tab key in real shells: the shell completes the node's name, and the command line that it then
// runs has that name.
func TestShells(t *testing.T) {
	t.Parallel()
	for _, shell := range shells {
		t.Run(shell.name, func(t *testing.T) {
			t.Parallel()
			path := skiptest.Program(t, shell.name, shell.name)
			dir, err := os.MkdirTemp("", "ms") // a socket's path is short
			if err != nil {
				t.Fatal(err)
			}
			defer os.RemoveAll(dir)
			for name, text := range map[string]string{
				"GET/services.json": `[{"ID": "a", "Spec": {"Name": "storefront"}}, {"ID": "b", ` +
					`"Spec": {"Name": "web"}}]`,
				"DELETE/services/storefront.json": "{}",
			} {
				file := filepath.Join(dir, "api", name)
				if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			node, err := nodetest.Start(filepath.Join(dir, "s"), filepath.Join(dir, "api"))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Stop()
			// Without this directory, fish parses all manual pages of the machine in the background.
			if err := os.MkdirAll(filepath.Join(dir, "fish", "generated_completions"), 0o700); err != nil {
				t.Fatal(err)
			}
			env := append(os.Environ(), command.HostEnv+"=unix://"+filepath.Join(dir, "s"), "TERM=xterm",
				"HOME="+dir, "XDG_DATA_HOME="+dir, "XDG_CACHE_HOME="+dir)
			term := startInTerminal(t, path, shell.args, env)
			term.enter(shell.load + "\n")
			term.await("the completion is loaded", func() bool { return strings.Contains(term.screen(), "loaded") })
			term.enter("meshswarm service rm stor\t\n")
			var asked strings.Builder
			term.await("the name is completed", func() bool {
				asked.Write(node.Take())
				return strings.Contains(asked.String(), "DELETE /services/storefront")
			})
		})
	}
}

// terminal is a program with its own terminal.
type terminal struct {
	t    *testing.T
	keys *os.File

	mu    sync.Mutex
	shown bytes.Buffer
}

func startInTerminal(t *testing.T, path string, args, env []string) *terminal {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		skiptest.Lacks(t, "no terminal: %v", err)
	}
	if err := unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	screen, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, args...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = env, screen, screen, screen
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = screen.Close()
	term := &terminal{t: t, keys: keys}
	var reader sync.WaitGroup
	reader.Go(func() { _, _ = io.Copy(term, keys) }) // ends with the last program at the terminal
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		reader.Wait()
		_ = keys.Close()
		if t.Failed() {
			t.Logf("%s shows %q", path, term.screen())
		}
	})
	return term
}

// Write implements io.Writer: what the program shows.
func (s *terminal) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shown.Write(b)
}

func (s *terminal) screen() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shown.String()
}

func (s *terminal) enter(text string) {
	s.t.Helper()
	if _, err := io.WriteString(s.keys, text); err != nil {
		s.t.Fatal(err)
	}
}

func (s *terminal) await(what string, done func() bool) {
	s.t.Helper()
	deadline := time.Now().Add(time.Minute)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !done() {
		if time.Now().After(deadline) {
			s.t.Fatalf("not within a minute: %s", what)
		}
		select {
		case <-tick.C:
		case <-s.t.Context().Done():
			s.t.Fatal(what)
		}
	}
}
