package trust

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestTrust rotates the CA, and with it every certificate and mesh key, while requests are sent, a connection stays
// open, and a node is down. Then it rotates join tokens, and removes a node by force.
func TestTrust(t *testing.T) {
	l := lab.New(t, 4, 3)
	l.DetectFailures(t)
	l.On(t, 1, "network", "create", "app")
	l.Deploy(t, "--name", "web", "--network", "app", "--mode", "global", "--constraint", "node.role==manager",
		"--publish", "8091:8080", images.Probe)
	release := l.Hold(t, l.TaskOn(t, "web", "node1"), "web:7000")
	old, token := l.On(t, 1, "swarm", "ca"), strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker"))
	stop := lab.StartLoad(t, 8091, "/", 1, 2, 3)

	l.Control(t, "kill", "node4")
	l.On(t, 2, "swarm", "ca", "--rotate", "--detach")
	certs := func() int {
		return strings.Count(l.Docker(t, 3, "node", "inspect",
			"--format", "{{.Description.TLSInfo.CertIssuerPublicKey}}", "node1", "node2", "node3", "node4"),
			strings.TrimSpace(l.Docker(t, 3, "info", "--format", "{{.Swarm.Cluster.TLSInfo.CertIssuerPublicKey}}")))
	}
	lab.Eventually(t, time.Minute, "new certificates of all nodes except the one that is down", func() error {
		if n := certs(); n != 3 {
			return fmt.Errorf("%d nodes have a new one", n)
		}
		return nil
	})
	if now := l.On(t, 1, "swarm", "ca"); now != old {
		t.Error("the rotation ended without the node that is down")
	}
	l.Control(t, "start", "node4")
	lab.Eventually(t, time.Minute, "another authority", func() error {
		if l.On(t, 3, "swarm", "ca") == old {
			return errors.New("still the old one")
		}
		return nil
	})
	lab.Eventually(t, 2*time.Minute, "a new mesh key on every node", func() error {
		for i := 1; i <= 4; i++ {
			log, err := os.ReadFile(filepath.Join(l.Dir, fmt.Sprintf("node%d", i), "log"))
			if err != nil || !strings.Contains(string(log), "the node has another mesh key") {
				return fmt.Errorf("node%d has the old one %w", i, lab.ErrOr(err))
			}
		}
		return nil
	})
	all := stop()
	for _, x := range all {
		if x.Err != nil {
			t.Errorf("request to node%d after %v: %v", x.Node, x.Dur, x.Err)
		}
	}
	t.Logf("%d requests", len(all))
	release()

	checkRefusedJoin(t, l, token, "remote CA does not match fingerprint")
	token = strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker"))
	l.On(t, 2, "join-token", "--rotate", "-q", "worker")
	checkRefusedJoin(t, l, token, "the join token is not valid")

	removed := time.Now()
	l.On(t, 1, "node", "rm", "--force", "node4")
	done := time.Now()
	lab.Eventually(t, time.Minute, "node4's report that it was removed", func() error {
		if out := l.Docker(t, 4, "info", "--format", "{{.Swarm.LocalNodeState}}"); !strings.Contains(out, "error") {
			return errors.New(out)
		}
		return nil
	})
	t.Logf("removed in %v, seen on the node itself after %v more", done.Sub(removed), time.Since(done))
	l.Control(t, "kill", "node4")
	l.Control(t, "kill", "node2")
	l.Control(t, "start", "node2")
	if out, _ := l.Run("lab", "start", "--dir", l.Dir, "node4"); !strings.Contains(out, "removed from the swarm") {
		t.Errorf("the removed node starts again: %s", out)
	}
}

// checkRefusedJoin tries to join with a token that is no longer valid.
func checkRefusedJoin(t *testing.T, l *lab.Lab, token, why string) {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := l.Run("up", "--data-dir", filepath.Join(dir, "data"), "--socket", filepath.Join(l.Dir, "x.sock"),
		"--docker-host", l.Engine,
		"--listen-addr", lab.Addr(9)+":2377", "--join", lab.Addr(3)+":2377", "--token-file", file)
	if err == nil || !strings.Contains(out, why) {
		t.Errorf("join with an old token: %v\n%s", err, out)
	}
}
