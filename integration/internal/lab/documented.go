package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// RunDocumented runs the commands of block n (from 0) under a heading of docs/recovery.md, with node i's data directory
// and socket.
func (l *Lab) RunDocumented(t *testing.T, i int, heading string, n int) string {
	t.Helper()
	text, err := os.ReadFile("docs/recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, ok := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := strings.Split(section, "\n```\n")
	if !ok || len(blocks) <= 2*n+1 {
		t.Fatalf("docs/recovery.md has no block %d under %q", n, heading)
	}
	var all strings.Builder
	for _, line := range strings.Split(blocks[2*n+1], "\n") {
		args := strings.Fields(strings.ReplaceAll(line, "192.0.2.1", Addr(i)))[1:]
		for j, a := range args {
			if a == "backup.key" || a == "swarm.backup" || a == "outside.conf" {
				args[j] = filepath.Join(l.Dir, a)
			}
		}
		switch args[0] {
		case "up":
			engine := "--docker-host=" + l.Engine
			if l.Engine == "" {
				engine = "--runtime=builtin"
			}
			args = append(args, "--data-dir", l.Data(i), "--socket", strings.TrimPrefix(l.Socket(i), "unix://"),
				engine, "--listen-addr", Addr(i)) // the lab's nodes share a machine
		case "restore":
			args = append(args[:1:1], append([]string{"--data-dir", l.Data(i)}, args[1:]...)...)
		}
		var out string
		// After the loss of managers, the swarm may refuse commands for a moment.
		Eventually(t, time.Minute, line, func() error {
			out, err = Command(l.Binary, []string{"MESHSWARM_HOST=" + l.Socket(i)}, args...)
			if err != nil {
				return fmt.Errorf("%s %w", out, err)
			}
			return nil
		})
		all.WriteString(out)
	}
	return all.String()
}
