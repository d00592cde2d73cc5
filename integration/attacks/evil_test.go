package attacks

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/integration/attacks/evil"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestEvilNode: a compromised worker gets what its own tasks are allowed to use, and nothing else. Its attempts appear
// in the log and the metrics, and its floods do not keep the others from working.
func TestEvilNode(t *testing.T) {
	l := lab.New(t, 2, 1, "--metrics")
	l.DetectFailures(t)
	l.On(t, 1, "network", "create", "--attachable", "open")
	for _, name := range []string{"vault", "bait"} {
		file := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(file, []byte("the secret of "+name), 0o600); err != nil {
			t.Fatal(err)
		}
		l.On(t, 1, "secret", "create", name, file)
	}
	l.Deploy(t, "--name", "victim", "--constraint", "node.hostname==node2", "--network", "open", "--secret", "vault",
		images.Probe)
	id := func(args ...string) string { return strings.TrimSpace(l.On(t, 1, args...)) }
	l.On(t, 1, "access", "add", "--role", "admin", "--output", filepath.Join(t.TempDir(), "ada.access"), "ada")
	target := evil.Target{
		Manager: lab.Addr(1) + ":2377", UserAddr: lab.Addr(1) + ":2378", Token: id("join-token", "-q", "worker"),
		Task:    lab.TaskID(l.TaskOn(t, "victim", "node2")),
		Secret:  id("secret", "inspect", "--format", "{{.ID}}", "vault"),
		Network: id("network", "inspect", "--format", "{{.ID}}", "open"),
	}
	node, err := evil.Join(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- node.Run(ctx) }()
	defer stop()

	// It is a node like others: it gets a task, and the secrets of that task, until the task is removed.
	l.On(t, 1, "service", "create", "--detach", "--name", "bait", "--mode", "global", "--network", "open",
		"--secret", "bait", images.Probe)
	bait, baitSecret := "", id("secret", "inspect", "--format", "{{.ID}}", "bait")
	lab.Eventually(t, time.Minute, "a task for the evil node", func() error {
		for id, task := range node.Assigned().Tasks {
			if task.Task.ServiceName == "bait" {
				bait = id
				return nil
			}
		}
		return errors.New("none yet")
	})
	if data, err := node.Content(t.Context(), bait, baitSecret); err != nil || string(data) != "the secret of bait" {
		t.Errorf("the secret of its own task: %q, %v", data, err)
	}
	for _, f := range node.Attack(t.Context()) {
		t.Log(f)
		if f.Got != "" {
			t.Error(f)
		}
	}
	if out, err := l.Run("-H", l.Socket(1), "service", "logs", "bait"); len(out) > 16<<20 {
		t.Errorf("logs of the evil node: %d bytes, %v", len(out), err)
	}

	flood, calm := context.WithTimeout(ctx, 10*time.Second)
	defer calm()
	flooded := make(chan error, 1)
	go func() { flooded <- node.Flood(flood) }()
	updates := 0
	for ; flood.Err() == nil; updates++ {
		l.On(t, 1, "service", "update", "--detach", "--label-add", "at="+strconv.FormatInt(time.Now().UnixNano(), 10),
			"victim")
	}
	if err := <-flooded; err != nil {
		t.Error(err)
	}
	t.Logf("%d updates in the flood", updates)
	out := l.On(t, 1, "service", "ps", "--no-trunc", "--format", "{{.ID}} {{.CurrentState}}", "victim")
	if !strings.HasPrefix(out, target.Task+" Running") {
		t.Errorf("the victim's task:\n%s", out)
	}

	l.On(t, 1, "service", "rm", "bait")
	lab.Eventually(t, time.Minute, "a refused secret", func() error {
		if _, err := node.Content(t.Context(), bait, baitSecret); !errors.Is(err, rpc.ErrForbidden) {
			return errors.Join(errors.New("the node still gets the secret of a removed task"), err)
		}
		return nil
	})
	l.On(t, 1, "node", "rm", "--force", node.ID())
	if err := <-done; !errors.Is(err, rpc.ErrRemoved) {
		t.Errorf("the removed node's session ended with %v", err)
	}
	if got := node.Attack(t.Context()); !errors.Is(got[1].Err, rpc.ErrRemoved) {
		t.Errorf("after its removal: %v", got[1])
	}

	metrics, err := lab.Fetch("http://"+lab.Addr(1)+":9464/metrics", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`dispatch_refused_total{what="content"}`, `dispatch_refused_total{what="status"}`,
		`dispatch_refused_total{what="mesh_key"}`, `rpc_refused_total{reason="access"}`} {
		if !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
	log, err := os.ReadFile(filepath.Join(l.Dir, "node1", "log"))
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(log, []byte(node.ID())); n < 5 || n > 500 {
		t.Errorf("%d lines of the log name the evil node", n)
	}
}
