package trust

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/secrets/cfssl/cfssltest"
)

// TestExternalCA changes the swarm's CA to an external one with the docker command, and lets a node join with it. While
// the external CA is down, the swarm keeps working, and joins fail with a clear error.
func TestExternalCA(t *testing.T) {
	l := lab.New(t, 2, 1)
	s := cfssltest.New(t)
	root := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(root, s.CertPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	l.Docker(t, 1, "swarm", "ca", "--rotate", "--quiet", "--ca-cert", root,
		"--external-ca", "protocol=cfssl,url="+s.URL)
	if now := l.Docker(t, 1, "swarm", "ca"); strings.TrimSpace(now) != strings.TrimSpace(string(s.CertPEM)) {
		t.Errorf("the swarm's CA is\n%s", now)
	}
	if info := l.Docker(t, 1, "info"); !strings.Contains(info, "cfssl: "+s.URL) {
		t.Errorf("docker info does not show the server:\n%s", info)
	}
	token := strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker"))
	join := []string{"swarm", "join", "--token", token, "--advertise-addr", lab.Addr(2), "--listen-addr", lab.Addr(2),
		lab.Addr(1) + ":2377"}

	l.Docker(t, 2, "swarm", "leave")
	l.Docker(t, 2, "swarm", "init", "--advertise-addr", lab.Addr(2), "--listen-addr", lab.Addr(2),
		"--external-ca", "protocol=cfssl,url="+s.URL+",cacert="+root)
	if now := l.Docker(t, 2, "swarm", "ca"); strings.TrimSpace(now) != strings.TrimSpace(string(s.CertPEM)) {
		t.Errorf("the CA of a new swarm is\n%s", now)
	}
	l.Docker(t, 2, "swarm", "leave", "--force")
	s.Stop()
	if out, err := l.TryDocker(2, join...); err == nil || !strings.Contains(out, s.URL) {
		t.Errorf("join without the server: %v\n%s", err, out)
	}
	out, _ := l.Run("-H", l.Socket(1), "doctor", "--docker-host", l.Engine)
	if !strings.Contains(out, s.URL+", which signs them, cannot be reached") {
		t.Errorf("the doctor does not report it:\n%s", out)
	}
	l.Deploy(t, "--name", "web", images.Probe) // the swarm keeps working

	s.Start(t)
	lab.Eventually(t, time.Minute, "join of the node", func() error {
		if out, err := l.TryDocker(2, join...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	out = l.Docker(t, 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	if !strings.Contains(out, "node2 Ready") {
		t.Errorf("nodes:\n%s", out)
	}
}
