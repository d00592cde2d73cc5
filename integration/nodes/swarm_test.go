package nodes

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestSwarm: `docker swarm` on nodes that are not in a swarm. Their processes change from one membership to the next,
// with and without autolock.
func TestSwarm(t *testing.T) {
	l := &lab.Lab{Binary: lab.Binary(t), Engine: lab.EngineHost(t)}
	nodes := [3]*lab.SoleNode{}
	ups := [3][]string{}
	for i := 1; i <= 2; i++ {
		nodes[i] = lab.NewSoleNode(t, l)
		addr := fmt.Sprintf("127.0.0.%d", 72+i)
		ups[i] = []string{"--no-swarm", "--listen-addr", addr + ":2477", "--advertise-addr", addr,
			"--data-path-port", "4879", "--publish-addr", addr,
			"--hostname", fmt.Sprintf("free%d", i), "--docker-host", l.Engine}
		if out := nodes[i].Up(t, ups[i]...); !strings.Contains(out, "not part of a swarm") {
			t.Errorf("up prints:\n%s", out)
		}
	}
	do := func(i int, args ...string) string {
		t.Helper()
		out, err := nodes[i].Docker("", args...)
		if err != nil {
			t.Fatalf("docker %s on node %d: %v\n%s", strings.Join(args, " "), i, err, out)
		}
		return out
	}
	refused := func(i int, text, stdin string, args ...string) {
		t.Helper()
		if out, err := nodes[i].Docker(stdin, args...); err == nil || !strings.Contains(out, text) {
			t.Errorf("docker %s on node %d: %v, want %q\n%s", strings.Join(args, " "), i, err, text, out)
		}
	}
	state := func(i int, want string) {
		t.Helper()
		if got := do(i, "info", "--format", "{{.Swarm.LocalNodeState}}"); got != want {
			t.Errorf("node %d is %s, want %s", i, got, want)
		}
	}

	state(1, "inactive")
	refused(1, "This node is not a swarm manager", "", "node", "ls")
	refused(1, "not part of a swarm", "", "swarm", "leave")
	out := do(1, "swarm", "init", "--autolock", "--task-history-limit", "2", "--dispatcher-heartbeat", "1m")
	if !strings.Contains(out, "is now a manager") || !strings.Contains(out, "SWMKEY-1-") {
		t.Errorf("init prints:\n%s", out)
	}
	state(1, "active")
	refused(1, "already part of a swarm", "", "swarm", "init")
	out = do(1, "info", "--format", "{{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}} "+
		"{{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}")
	if !strings.HasPrefix(out, "true ") {
		t.Errorf("info: %s", out)
	}
	manager := do(1, "swarm", "join-token", "-q", "manager")
	refused(2, "invalid join token", "", "swarm", "join", "--token", "SWMTKN-1-x", "127.0.0.73:2477")
	state(2, "inactive")
	out = do(2, "swarm", "join", "--token", manager, "127.0.0.73:2477")
	if !strings.Contains(out, "joined a swarm as a manager") {
		t.Errorf("join prints: %s", out)
	}
	out = do(2, "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.ManagerStatus}}")
	if !strings.Contains(out, "free1 Ready ") {
		t.Errorf("node ls:\n%s", out)
	}
	nodes[2].Do(t, "service", "create", "--name", "stays", "--update-monitor", "1ms",
		"--constraint", "node.hostname==free2", images.Probe)
	container := nodes[2].Do(t, "service", "ps", "--no-trunc", "--format", "{{.Name}}.{{.ID}}", "stays")
	started := func() string {
		return l.OnEngine(t, "inspect", "--format", "{{.State.Running}} {{.State.StartedAt}}", container)
	}
	first := started()

	// A manager is locked after a restart, but its tasks keep running. If the key was changed meanwhile, the new one
	// applies.
	old := do(2, "swarm", "unlock-key", "-q")
	if out := do(1, "swarm", "unlock-key", "--rotate"); !strings.Contains(out, "Successfully rotated") {
		t.Errorf("unlock-key --rotate prints:\n%s", out)
	}
	key := do(2, "swarm", "unlock-key", "-q")
	if key == old || !strings.HasPrefix(key, "SWMKEY-1-") {
		t.Errorf("the unlock key was not changed")
	}
	sealed := func() []byte {
		b, err := os.ReadFile(filepath.Join(nodes[2].Dir, "d", "certificates", "swarm-node.key"))
		if err != nil || !bytes.Contains(b, []byte("SEALED PRIVATE KEY")) {
			t.Errorf("the key file of a locked manager: %v\n%.40s", err, b)
		}
		return b
	}
	sealed()
	lab.Eventually(t, time.Minute, "the new key on node 2", func() error {
		nodes[2].Terminate(t)
		if out := nodes[2].Up(t, ups[2]...); !strings.Contains(out, "is locked") {
			t.Errorf("up prints:\n%s", out)
		}
		out, err := nodes[2].Docker(key+"\n", "swarm", "unlock")
		if err != nil { // the node ended before it got the new key
			if again, err := nodes[2].Docker(old+"\n", "swarm", "unlock"); err != nil {
				t.Fatalf("neither key opens the manager: %v\n%s\n%s", err, out, again)
			}
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	nodes[2].Terminate(t)
	nodes[2].Up(t, ups[2]...)
	state(2, "locked")
	refused(2, "needs to be unlocked", "", "node", "ls")
	refused(2, "encrypted and locked", "", "swarm", "leave")
	refused(2, "invalid key provided", old+"\n", "swarm", "unlock")
	if out, err := nodes[2].Docker(key+"\n", "swarm", "unlock"); err != nil {
		t.Fatalf("unlock: %v\n%s", err, out)
	}
	state(2, "active")
	refused(2, "swarm is not locked", key+"\n", "swarm", "unlock")
	lab.Eventually(t, time.Minute, "the manager's return to its swarm", func() error {
		out, err := nodes[2].Docker("", "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
		if err != nil || !strings.Contains(out, "free2 Ready") {
			return fmt.Errorf("%w\n%s", lab.ErrOr(err), out)
		}
		return nil
	})
	if now := started(); now != first {
		t.Errorf("the task's container is %s, was %s", now, first)
	}

	// The same processes join another swarm.
	refused(2, "participating as a manager", "", "swarm", "leave")
	for i := 2; i >= 1; i-- {
		if out := do(i, "swarm", "leave", "--force"); out != "Node left the swarm." {
			t.Errorf("leave prints: %s", out)
		}
		state(i, "inactive")
	}
	// A machine behind NAT cannot reach itself at its advertised address.
	do(2, "swarm", "init", "--advertise-addr", "192.0.2.1:2377")
	if out := do(2, "node", "ls", "--format", "{{.Hostname}}"); out != "free2" {
		t.Errorf("the new swarm has %q", out)
	}
	worker := do(2, "swarm", "join-token", "-q", "worker")
	if out := do(1, "swarm", "join", "--token", worker, "127.0.0.74:2477"); !strings.Contains(out, "as a worker") {
		t.Errorf("join prints: %s", out)
	}
	refused(1, "Worker nodes can't be used to view or modify cluster state", "", "node", "ls")

	// A container of `docker run` outlives the node's membership.
	do(2, "network", "create", "-d", "overlay", "--attachable", "att")
	mine := do(1, "run", "-d", "--network", "att", images.Probe)
	t.Cleanup(func() { l.OnEngine(t, "rm", "--force", mine) })
	do(1, "swarm", "leave")
	if got := strings.TrimSpace(l.OnEngine(t, "inspect", "--format", "{{.State.Running}}", mine)); got != "true" {
		t.Errorf("after the node has left, a container of `docker run` is running: %s", got)
	}
	do(1, "swarm", "join", "--token", worker, "127.0.0.74:2477")

	lab.ExpectProblem(t, health.CodeNodeDown, "free1") // its first membership
}
