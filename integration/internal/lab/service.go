package lab

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// Unwatched is a service flag that turns off the five seconds for which deploys and updates monitor a new task.
const Unwatched = "--update-monitor=1ms"

// Deploy creates a service and waits until it has converged.
func (l *Lab) Deploy(t testing.TB, args ...string) {
	t.Helper()
	l.On(t, 1, append([]string{"service", "create"}, args...)...)
}

// Replicas returns "running/wanted" of a service.
func (l *Lab) Replicas(node int, service string) (string, error) {
	out, err := l.Run("-H", l.Socket(node), "service", "ls", "--filter", "name="+service, "--format", "{{.Replicas}}")
	return strings.TrimSpace(out), err
}

// AwaitReplicas waits until a service has all its replicas again.
func (l *Lab) AwaitReplicas(t *testing.T, limit time.Duration, service, want string) {
	t.Helper()
	Eventually(t, limit, service+" back at "+want, func() error {
		got, err := l.Replicas(1, service)
		if err != nil || got != want {
			return fmt.Errorf("%s %w", got, ErrOr(err))
		}
		return nil
	})
}

// PsShows waits until `service ps` shows a text.
func (l *Lab) PsShows(t *testing.T, service, want string) {
	t.Helper()
	Eventually(t, time.Minute, fmt.Sprintf("%q in service ps %s", want, service), func() error {
		out := l.On(t, 1, "service", "ps", "--no-trunc", service)
		if !strings.Contains(out, want) {
			return fmt.Errorf("service ps shows:\n%s", out)
		}
		return nil
	})
}

// TaskOn returns the container name (service.slot.task) of a running task on a node, and waits for one.
func (l *Lab) TaskOn(t testing.TB, service, node string) (name string) {
	t.Helper()
	Eventually(t, time.Minute, "a task of "+service+" on "+node, func() error {
		out := l.On(t, 1, "service", "ps", service, "--filter", "desired-state=running", "--no-trunc",
			"--format", "{{.Node}} {{.Name}}.{{.ID}} {{.CurrentState}}")
		for line := range strings.Lines(out) {
			if f := strings.Fields(line); len(f) > 2 && f[0] == node && f[2] == "Running" {
				name = f[1]
				return nil
			}
		}
		return errors.New(out)
	})
	return name
}

// AnyTask returns the container name of the first running task.
func (l *Lab) AnyTask(t *testing.T, service string) string {
	t.Helper()
	out := l.On(t, 1, "service", "ps", service, "--filter", "desired-state=running", "--no-trunc",
		"--format", "{{.Name}}.{{.ID}}")
	name, _, _ := strings.Cut(out, "\n")
	if name == "" {
		t.Fatalf("%s has no task", service)
	}
	return name
}

// TaskID returns the ID of the task in a container's name.
func TaskID(containerName string) string {
	return containerName[strings.LastIndexByte(containerName, '.')+1:]
}
