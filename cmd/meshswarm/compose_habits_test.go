package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// TestDownAsks: a person is asked before tasks stop, and a script is not.
func TestDownAsks(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		line, typed           string
		terminal, asks, stops bool
	}{
		"no":       {"down", "\n", true, true, false},
		"yes":      {"down", "y\n", true, true, true},
		"forced":   {"down --force", "", true, false, true},
		"a script": {"down", "", false, false, true},
	} {
		node := oddNode(t)
		out, err := runTyped(t, tt.terminal, tt.typed, []string{hostEnv + "=" + filepath.Join(node.dir, "s")},
			strings.Fields(tt.line)...)
		if strings.Contains(out, "meshswarm stack rm STACK") != tt.asks || (err == nil) != tt.stops ||
			bytes.Contains(node.take(), []byte("POST /meshswarm/down")) != tt.stops {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

// TestUpWithAnotherHost: a person who uses a swarm elsewhere does not get one here.
func TestUpWithAnotherHost(t *testing.T) {
	t.Parallel()
	for _, terminal := range []bool{true, false} {
		var said bytes.Buffer
		p := &program{host: "ssh://node1", in: strings.NewReader(""), err: &said}
		if terminal {
			master, tty, err := pty.Open()
			if err != nil {
				t.Fatal(err)
			}
			defer master.Close()
			defer tty.Close()
			p.in, p.err = tty, tty
		}
		// Not through the command, whose default folder is the machine's if the test runs as root.
		c, o := cli.NewContext(p.app(), flag.NewFlagSet("up", flag.ContinueOnError), nil), newUpOptions()
		o.DataDir = t.TempDir()
		err := p.checkUpIsMeant(c, o)
		if (err != nil) != terminal || !strings.Contains(fmt.Sprint(err, &said), "ssh://node1: `meshswarm deploy`") {
			t.Errorf("on a terminal %t: %v, %q", terminal, err, &said)
		}
		o.Join = "node1:2377"
		if err := p.checkUpIsMeant(c, o); err != nil {
			t.Errorf("a join: %v", err)
		}
	}
}

func TestNoteLocalMounts(t *testing.T) {
	stack := &compose.Stack{Files: []string{"/src/shop/compose.yaml"}, Services: make([]compose.Service, 1)}
	stack.Services[0].Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{
		{Type: mount.TypeBind, Source: "/src/shop/Caddyfile"}, {Type: mount.TypeBind, Source: "/src/shopping"},
		{Type: mount.TypeBind, Source: "/etc/localtime"},
	}}
	for host, want := range map[string]int{"ssh://node1": 1, "unix:///run/node.sock": 0} {
		var said strings.Builder
		(&program{host: host, err: &said}).noteLocalMounts(stack)
		if got := said.String(); strings.Count(got, "`configs:`") != want || strings.Count(got, "Caddyfile") != want {
			t.Errorf("%s: %q", host, got)
		}
	}
}

// TestLongKey: a key is cut where it always was, so that old backups open, and the command says so.
func TestLongKey(t *testing.T) {
	whole := strings.Repeat("k", maxTypedKey)
	for _, tt := range []struct{ text, key, note string }{
		{"short\n", "short", ""}, {whole, whole, ""}, {whole + "\n", whole, ""},
		{whole + "more", whole, "only the first 4096 bytes"},
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, from := range []string{path, "-"} {
			var said strings.Builder
			key, err := (&program{in: strings.NewReader(tt.text), err: &said}).passphrase(t.Context(), from, false)
			if err != nil || string(key) != tt.key || (said.Len() > 0) != (tt.note != "") ||
				!strings.Contains(said.String(), tt.note) {
				t.Errorf("%d bytes from %s: %d count, %q, %v", len(tt.text), from, len(key), &said, err)
			}
		}
	}
}
