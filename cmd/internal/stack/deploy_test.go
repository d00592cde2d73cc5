package stack

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestNoteLocalMounts(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	dir := t.TempDir()
	o := Options{Files: []string{filepath.Join(dir, "compose.yaml")}}
	text := "services: {web: {image: web, volumes: ['./Caddyfile:/a', '" + dir + "ping:/b', '/etc/localtime:/c']}}"
	if err := os.WriteFile(o.Files[0], []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]int{"ssh://node1": 1, "unix:///run/node.sock": 0} {
		stack, err := compose.Load(t.Context(), o.Source(&command.Program{Host: host}, "shop"))
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(stack.Notes, "\n")
		if strings.Count(got, "`configs:`") != want || strings.Count(got, "Caddyfile") != want {
			t.Errorf("%s: %q", host, got)
		}
	}
}
