package lab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"
)

// Command runs a program with more variables in its environment, for ten minutes at most, and returns all its output.
func Command(name string, env []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), env...)
	defer noteCommand(slices.Concat(env, args), time.Now())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// must runs a command that has to succeed, and returns all its output.
func must(t testing.TB, name string, env []string, args ...string) string {
	t.Helper()
	out, err := Command(name, env, args...)
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", filepath.Base(name), strings.Join(args, " "), err, out)
	}
	return out
}

// dockerAt returns the environment of a docker command for an engine or a node.
func dockerAt(host string) []string { return []string{"DOCKER_HOST=" + host} }

// Connect returns a Docker client for a node or an engine. The client is closed when the test ends.
func Connect(tb testing.TB, host string) *client.Client {
	tb.Helper()
	c, err := client.NewClientWithOpts(client.WithHost(host), client.WithAPIVersionNegotiation())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { c.Close() })
	return c
}
