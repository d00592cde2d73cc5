package lab

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// Probe runs a probe command in a task's container, and returns its line of output. Errors are such lines, too. The
// command has a minute, because responses may be late on a busy machine.
func (l *Lab) Probe(t *testing.T, container string, args ...string) string {
	t.Helper()
	return l.ProbeFor(t, time.Minute, container, args...)
}

// ProbeFor is like Probe, for commands that may get no response. It waits no longer than limit.
func (l *Lab) ProbeFor(t *testing.T, limit time.Duration, container string, args ...string) string {
	t.Helper()
	out, err := Command("docker", dockerAt(l.Engine),
		append([]string{"exec", "--env", "TIMEOUT=" + limit.String(), container, "/probe"}, args...)...)
	if err != nil && out == "" {
		t.Fatalf("probe %s: %v", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(out)
}

// Hold keeps a connection from a container open, with constant traffic, until release is called, which checks that the
// connection has not broken.
func (l *Lab) Hold(t *testing.T, container, addr string) (release func()) {
	t.Helper()
	var cmd *exec.Cmd
	var lines *bufio.Scanner
	Eventually(t, time.Minute, "a connection to "+addr, func() error {
		cmd = exec.Command("docker", "exec", container, "/probe", "hold", addr, "/stop")
		cmd.Env = append(os.Environ(), "DOCKER_HOST="+l.Engine)
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		lines = bufio.NewScanner(out)
		if lines.Scan() && strings.HasPrefix(lines.Text(), "holding") {
			return nil
		}
		return fmt.Errorf("the holder printed %q %w", lines.Text(), ErrOr(cmd.Wait()))
	})
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // it has already ended, unless the test has failed
	return func() {
		t.Helper()
		l.OnEngine(t, "cp", "/etc/hostname", container+":/stop")
		lines.Scan()
		if err := cmd.Wait(); err != nil || !strings.HasPrefix(lines.Text(), "held") {
			t.Errorf("the held connection to %s: %s %v", addr, lines.Text(), err)
		}
	}
}
