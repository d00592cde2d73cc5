package lab

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// shared is the lab that Shared has started, if it still runs.
var shared *Lab

// Shared returns a swarm of a manager and a worker, which the tests of a package use in turn. Each test finds it
// without services, networks, secrets and configs, but node labels and swarm settings persist. The swarm is replaced
// after a test that has failed or has started its own lab.
func Shared(t *testing.T) *Lab {
	t.Helper()
	if shared == nil {
		l := &Lab{Binary: Binary(t), Engine: EngineHost(t), Nodes: 2, watch: new(watch)}
		if err := l.up(l.Binary, 1); err != nil {
			l.dumpLogs(t)
			t.Fatal(errors.Join(err, l.remove()))
		}
		shared = l
		l.setHeartbeat(t, patientHeartbeat)
	}
	l := shared
	t.Cleanup(func() {
		l.watch.report(t)
		if t.Failed() {
			l.dumpLogs(t)
			if err := removeShared(); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() {
		if !t.Failed() {
			l.empty(t)
		}
	})
	l.watchStatus(t)
	return l
}

// empty removes what a test has created. The test's context has ended by now.
func (l *Lab) empty(t *testing.T) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(250 * time.Millisecond) {
		err := l.tryEmpty(t)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("empty the shared swarm: %v", err)
		}
	}
}

func (l *Lab) tryEmpty(t *testing.T) error {
	for _, list := range []string{
		"service ls", "secret ls", "config ls", "notify ls", "network ls --filter driver=overlay",
	} {
		words := strings.Fields(list)
		names := strings.Fields(l.On(t, 1, append(words, "--format", "{{.Name}}")...))
		names = slices.DeleteFunc(names, func(name string) bool { return name == "ingress" })
		if len(names) == 0 {
			continue
		}
		if out, err := l.Run(append([]string{"-H", l.Socket(1), words[0], "rm"}, names...)...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	if left := l.OnEngine(t, "ps", "--quiet", "--filter", l.SwarmFilter(t)); left != "" {
		return fmt.Errorf("containers still run: %s", left)
	}
	return l.NodesShow(1, "node1 Ready Reachable", "node2 Ready ")
}

func removeShared() error {
	l := shared
	shared = nil
	if l == nil {
		return nil
	}
	return l.remove()
}
