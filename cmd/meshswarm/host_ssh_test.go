package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// countingSSH runs the remote command here, and notes its process.
const countingSSH = `#!/bin/sh
[ $1 != -G ] || exit 0
echo $$ >>"$HOME/logins"
for command; do :; done
case "$*" in
*"-- away "*) echo "ssh: connect to host away: No route to host" >&2; exit 255 ;;
esac
echo welcome
eval "exec $command"
`

// sshMachine installs countingSSH, and returns a function that listens like a node, and one for the IDs of the logins.
func sshMachine(t *testing.T) (listen func(name string) net.Listener, logins func() []string) {
	dir, err := os.MkdirTemp("", "ms") // a socket's path is short
	if err != nil || os.WriteFile(filepath.Join(dir, "ssh"), []byte(countingSSH), 0o700) != nil {
		t.Fatal("no ssh", err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("HOME", dir)
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	listen = func(name string) net.Listener {
		ln, err := net.Listen("unix", filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ln.Close() })
		return ln
	}
	return listen, func() []string {
		text, _ := os.ReadFile(filepath.Join(dir, "logins"))
		return strings.Fields(string(text))
	}
}

func signalLogin(id string, sig syscall.Signal) error {
	pid, _ := strconv.Atoi(id)
	return syscall.Kill(pid, sig)
}

// asCommand calls do while a command runs, with a function that connects to its node.
func asCommand(t *testing.T, host string, do func(dial func() (net.Conn, error))) {
	p := &command.Program{Commands: func(p *command.Program) []*cli.Command {
		return []*cli.Command{{Name: "test", Action: func(c *cli.Context) error {
			do(func() (net.Conn, error) {
				node, err := p.Client()
				if err != nil {
					return nil, err
				}
				return node.Dialer()(c.Context)
			})
			return nil
		}}}
	}}
	if err := p.Run(context.Background(), []string{"meshswarm", "-H", host, "test"}); err != nil {
		t.Fatal(err)
	}
}

// serveModes serves connections by their first byte. e echoes all after the client's half-close. h closes its half
// first, and then reports what it reads. f floods the client, and reports the end.
func serveModes(ln net.Listener, reports chan<- string) {
	for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
		go func() {
			defer c.Close()
			mode := make([]byte, 1)
			_, _ = c.Read(mode)
			switch mode[0] {
			case 'e':
				all, _ := io.ReadAll(c)
				_, _ = c.Write(all)
			case 'h':
				command.CloseWrite(c)
				all, _ := io.ReadAll(c)
				reports <- string(all)
			case 'f':
				_, _ = io.Copy(c, rand.Reader)
				reports <- "the flood has ended"
			}
		}()
	}
}

func wantEcho(t *testing.T, dial func() (net.Conn, error), size int) {
	c, err := dial()
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	sent := make([]byte, size)
	rand.Read(sent)
	_, _ = c.Write(append([]byte{'e'}, sent...))
	command.CloseWrite(c)
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes, %v", len(got), size, err)
	}
}

func TestOneLogin(t *testing.T) {
	listen, logins := sshMachine(t)
	ln, reports := listen("s"), make(chan string, 4)
	go serveModes(ln, reports)
	wantReport := func(want string) {
		select {
		case got := <-reports:
			if got != want {
				t.Errorf("%q, want %q", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no report %q", want)
		}
	}
	wantLogins := func(n int) {
		t.Helper()
		if got := logins(); len(got) != n {
			t.Fatalf("%d logins, want %d", len(got), n)
		}
	}
	asCommand(t, "ssh://machine"+ln.Addr().String(), func(dial func() (net.Conn, error)) {
		open := func(mode string) net.Conn {
			c, err := dial()
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.WriteString(c, mode)
			return c
		}
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { wantEcho(t, dial, 1000) })
		}
		all.Wait()
		unread := open("f") // it must not hold up the others
		wantEcho(t, dial, 20<<20)
		unread.Close()
		wantReport("the flood has ended")

		c := open("h")
		if rest, err := io.ReadAll(c); err != nil || len(rest) > 0 {
			t.Errorf("%q, %v", rest, err)
		}
		_, _ = io.WriteString(c, "after the node's half")
		c.Close()
		wantReport("after the node's half")
		wantLogins(1)

		c = open("e")
		_ = signalLogin(logins()[0], syscall.SIGKILL)
		if _, err := io.ReadAll(c); err == nil || !strings.Contains(err.Error(), "the connection to ssh://machine") {
			t.Errorf("a broken login: %v", err)
		}
		wantEcho(t, dial, 1)
		wantLogins(2)
		open("e") // the command leaves it open
	})
	for _, id := range logins() {
		if signalLogin(id, 0) == nil {
			t.Errorf("process %s is left", id)
		}
	}
}

// TestContextFailover: a command goes past a dead machine and a worker, and the next one begins where it has ended.
func TestContextFailover(t *testing.T) {
	ownContexts(t)
	listen, logins := sshMachine(t)
	node := func(role string) string {
		ln := listen(role)
		go func() {
			_ = http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Swarm", "active/"+role)
				oneConfig("of-"+role, http.StatusOK).ServeHTTP(w, r)
			}))
		}()
		return "ssh://machine" + ln.Addr().String()
	}
	worker, manager := node("worker"), node("manager")
	wantOutput(t, "shop\n", "context", "create", "shop", "ssh://away", worker, manager)
	wantOutput(t, "No route to host\nthe node at "+worker+" is not a manager\nnote: using "+manager+" instead\n",
		"-c", "shop", "config", "ls")
	wantOutput(t, "of-manager", "-c", "shop", "config", "ls")
	if n := len(logins()); n != 4 {
		t.Errorf("%d logins, want 3 and 1", n)
	}
	wantOutput(t, "shop *    "+manager+", ssh://away, "+worker, "-c", "shop", "context", "ls")

	wantOutput(t, "shop\n", "context", "create", "shop", "ssh://away", worker)
	wantOutput(t, "of-worker", "-c", "shop", "config", "ls")
	wantOutput(t, "write the host as", "context", "create", "shop", "machine")
	wantOutput(t, "is invalid", "context", "create", "a/b", worker)
	wantOutput(t, "shop\n", "context", "rm", "shop")
	wantOutput(t, `no docker context "shop"`, "context", "use", "shop")
}

// TestFollowPassesOverAManager: a manager that still accepts logins, but no longer serves the log, is tried last.
func TestFollowPassesOverAManager(t *testing.T) {
	ownContexts(t)
	listen, _ := sshMachine(t)
	manager := func(name, records string) string {
		ln, hasAnswered := listen(name), new(atomic.Bool)
		go func() {
			_ = http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Swarm", "active/manager")
				switch {
				case !strings.HasSuffix(r.URL.Path, "/logs"):
					_, _ = io.WriteString(w, `{"Spec": {"Name": "web"}}`)
				case hasAnswered.Swap(true):
					w.WriteHeader(http.StatusServiceUnavailable)
				default:
					_, _ = io.WriteString(w, "t 1\ns 0 {}\no 0 1 one\n"+records)
				}
			}))
		}()
		return "ssh://machine" + ln.Addr().String()
	}
	failing, working := manager("failing", ". end\n"), manager("working", "o 0 2 two\n. end\nz done\n")
	wantOutput(t, "shop\n", "context", "create", "shop", failing, working)
	wantOutput(t, "where it stopped\ntwo\n", "-c", "shop", "logs", "--follow", "--raw", "web")
}

// TestContextKeepsItsSwarm: a machine that has gone to another swarm still accepts the login, and is not used.
func TestContextKeepsItsSwarm(t *testing.T) {
	ownContexts(t)
	listen, _ := sshMachine(t)
	manager := func(swarm string) string {
		ln := listen(swarm)
		go func() {
			_ = http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Swarm", "active/manager")
				if strings.HasSuffix(r.URL.Path, "/info") {
					_, _ = io.WriteString(w, `{"Swarm": {"Cluster": {"ID": "`+swarm+`"}}}`)
					return
				}
				oneConfig("of-"+swarm, http.StatusOK).ServeHTTP(w, r)
			}))
		}()
		return "ssh://machine" + ln.Addr().String()
	}
	moved, stayed := manager("staging"), manager("shop")
	remember := func(hosts ...string) {
		wantOutput(t, "shop\n", append([]string{"context", "create", "shop"}, hosts...)...)
		if err := (&command.Program{Context: "shop"}).RememberManager(hosts[0], "shop"); err != nil {
			t.Fatal(err)
		}
	}
	remember(moved, stayed)
	wantOutput(t, "of-shop", "-c", "shop", "config", "ls")
	if c, err := command.ReadContext("shop"); err != nil || c.Metadata.SwarmID != "shop" {
		t.Errorf("the context after a failover: %+v, %v", c, err)
	}
	for _, hosts := range [][]string{{moved}, {"ssh://away", moved}} {
		remember(hosts...)
		wantOutput(t, moved+" is in another swarm now", "-c", "shop", "config", "ls")
	}
	wantOutput(t, "shop\n", "context", "create", "shop", moved)
	wantOutput(t, "of-staging", "-c", "shop", "config", "ls")
}

// TestInitTellsWhyNoLogin: the advice to start a node must not replace the error of ssh.
func TestInitTellsWhyNoLogin(t *testing.T) {
	sshMachine(t)
	wantOutput(t, "No route to host", "-H", "ssh://away", "swarm", "init")
}

// TestSaveContext: a context gets a valid name, and never that of another swarm.
func TestSaveContext(t *testing.T) {
	ownContexts(t)
	for _, c := range []struct{ name, host, want string }{
		{"node1", "ssh://ada@node1", "node1"},
		{"node1", "ssh://bob@node1", "node1-2"},
		{"node1", "ssh://ada@node1", "node1"},
		{"::1", "ssh://[::1]", "swarm---1"},
		{"default", "ssh://default", "swarm-default"},
	} {
		if got, err := new(command.Program).SaveContext(c.name, c.host); got != c.want || err != nil {
			t.Errorf("%s at %s: %q, %v; want %q", c.name, c.host, got, err, c.want)
		}
	}
}
