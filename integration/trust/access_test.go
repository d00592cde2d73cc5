package trust

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/secrets"
)

// TestAccess: a viewer and an admin use three managers with their files, through meshswarm and docker, until their
// access is removed. Access outlives a manager, and a restore from a backup.
func TestAccess(t *testing.T) {
	l := lab.New(t, 3, 3)
	l.DetectFailures(t)
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	t.Setenv("DOCKER_HOST", "")
	if c, err := net.Dial("tcp", lab.Addr(1)+":2378"); err == nil {
		c.Close()
		t.Error("the port for users is open before anybody has access")
	}
	dir := t.TempDir()
	viewer, admin := filepath.Join(dir, "viewer"), filepath.Join(dir, "admin")
	l.On(t, 2, "access", "add", "--role", "admin", "--output", admin, "ada")
	awaitAccess(t, l, admin)
	as := func(file string, args ...string) string {
		t.Helper()
		out, err := l.Run(append([]string{"--host", file}, args...)...)
		if err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return out
	}
	as(admin, "access", "add", "--role", "viewer", "--logs", "--exec", "--output", viewer, "vic")
	as(admin, "service", "create", "--name", "web", lab.Unwatched, "--env", "PW=hidden", "--label", "team=hidden",
		"--label", "com.docker.stack.namespace=shop", images.Probe)

	as(viewer, "access", "import", viewer)
	docker := func(context string, args ...string) (string, error) {
		return lab.Command("docker", nil, append([]string{"--context", context}, args...)...)
	}
	for i := 1; i <= 3; i++ {
		lab.Eventually(t, time.Minute, "the stack through docker", func() error {
			out, err := docker(fmt.Sprint("vic-node", i), "service", "inspect", "web")
			if strings.Contains(out, "hidden") {
				t.Fatalf("a viewer sees:\n%s", out)
			}
			if !strings.Contains(out, "shop") {
				return fmt.Errorf("%s %w", out, lab.ErrOr(err))
			}
			return nil
		})
	}
	if out := as(viewer, "status") + as(viewer, "stack", "ps", "shop"); !strings.Contains(out, "web.1") {
		t.Errorf("a viewer's status and tasks:\n%s", out)
	}
	as(viewer, "exec", "web", "/probe", "get", "http://127.0.0.1:8080/")
	if out, err := docker("vic-node2", "service", "rm", "web"); err == nil || !strings.Contains(out, "for admins") {
		t.Errorf("a viewer removes a service: %v\n%s", err, out)
	}
	checkAuthoritiesApart(t, l, admin)

	ended := followLogs(t, "vic-node3")
	if out, err := lab.Command("docker", nil, "context", "import", "ada", admin); err != nil {
		t.Fatalf("docker context import: %v\n%s", err, out)
	}
	if out, err := lab.Command(l.Binary, []string{"DOCKER_CONTEXT=ada"}, "access", "rm", "vic"); err != nil {
		t.Fatalf("access rm: %v\n%s", err, out)
	}
	for i := 1; i <= 3; i++ {
		wantRemoved(t, "docker", "--context", fmt.Sprint("vic-node", i))
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	lab.Eventually(t, time.Minute, "the audit log", func() error {
		out, err := l.Run("-H", l.Socket(3), "access", "log", "--format", "{{.Who}} {{.Via}} {{.Action}} {{.Object}}")
		for _, want := range []string{" socket access create ada\n", "ada access service create web\n",
			"vic access task exec web.1.", "ada access access remove vic\n"} {
			if !strings.Contains(out, want) {
				return fmt.Errorf("no %q in\n%s %w", want, out, lab.ErrOr(err))
			}
		}
		return nil
	})
	checkAccessOutlives(t, l, admin, viewer)
}

// awaitAccess waits until a manager serves the holder of a file.
func awaitAccess(t *testing.T, l *lab.Lab, file string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "an answer for "+file, func() error {
		if out, err := l.Run("--host", file, "node", "ls"); err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
}

// wantRemoved checks that a client is told of its removal, and is not served before that.
func wantRemoved(t *testing.T, program string, flags ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "a refusal", func() error {
		out, err := lab.Command(program, nil, append(flags, "node", "ls")...)
		if err == nil {
			t.Fatalf("%v is served after its removal:\n%s", flags, out)
		}
		if !strings.Contains(out, "has been removed") { // there may be an election
			return errors.New(out)
		}
		return nil
	})
}

// followLogs returns when docker follows the logs of web. The channel says whether the stream has ended by itself.
func followLogs(t *testing.T, dockerContext string) <-chan error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	cmd := exec.CommandContext(ctx, "docker", "--context", dockerContext, "service", "logs", "--follow", "web")
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); !strings.Contains(line, "serving as") {
		t.Errorf("a viewer's logs: %q, %v", line, err)
	}
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, out)
		_ = cmd.Wait()
		ended <- ctx.Err()
	}()
	return ended
}

// checkAuthoritiesApart offers an admin's certificate at the control port, and a manager's at the port for users.
// It also looks for keys in the managers' directories.
func checkAuthoritiesApart(t *testing.T, l *lab.Lab, file string) {
	t.Helper()
	text, _ := os.ReadFile(file)
	f, err := access.ReadFile(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	admin, err := tls.X509KeyPair(f.Cert, f.Key)
	if err != nil {
		t.Fatal(err)
	}
	manager, err := secrets.LoadIdentity(filepath.Join(l.Data(2), "certificates"), nil)
	if err != nil {
		t.Fatal(err)
	}
	refused := func(addr, protocol string, cert *tls.Certificate, alert string) {
		c, err := tls.Dial("tcp", addr, &tls.Config{
			InsecureSkipVerify: true, NextProtos: []string{protocol},
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil },
		})
		if err == nil { // in TLS 1.3 the client hears of it at its first read
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(time.Minute))
			_, err = c.Read(make([]byte, 1))
		}
		if err == nil || !strings.Contains(err.Error(), "remote error: tls: "+alert) {
			t.Errorf("%s at %s: %v", protocol, addr, err)
		}
	}
	for _, protocol := range []string{rpc.ProtoHTTP, rpc.ProtoRaft, rpc.ProtoRelay, rpc.ProtoTunnel} {
		refused(lab.Addr(1)+":2377", protocol, &admin, "unknown certificate authority")
	}
	refused(lab.Addr(1)+":2378", "http/1.1", &manager.ClientTLS().Certificates[0], "bad certificate")

	header := []byte("-----BEGIN PRIVATE KEY-----")
	_ = fs.WalkDir(os.DirFS(l.Dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || strings.Contains(name, "/swarm-node.key") {
			return nil
		}
		text, _ := os.ReadFile(filepath.Join(l.Dir, name))
		if bytes.Contains(text, header) || bytes.Contains(text, []byte(base64.StdEncoding.EncodeToString(header))) {
			t.Errorf("%s has a key in clear", name)
		}
		return nil
	})
}

// checkAccessOutlives loses one manager, and then all.
func checkAccessOutlives(t *testing.T, l *lab.Lab, file, removed string) {
	t.Helper()
	swarm := strings.TrimSpace(l.Docker(t, 1, "info", "--format", "{{.Swarm.Cluster.ID}}"))
	l.On(t, 1, "service", "rm", "web")
	lab.Eventually(t, time.Minute, "no containers that a lost node would leave", func() error {
		if ids := strings.TrimSpace(l.OnEngine(t, "ps", "-aq", "--filter", "label=meshswarm.swarm="+swarm)); ids != "" {
			return errors.New(ids)
		}
		return nil
	})
	if err := os.WriteFile(filepath.Join(l.Dir, "backup.key"), []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l.RunDocumented(t, 2, "Back up the state to a file", 0)
	l.Control(t, "kill", "node1")
	awaitAccess(t, l, file)
	l.Control(t, "kill", "node2")
	l.Control(t, "kill", "node3")
	if err := os.RemoveAll(l.Data(1)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		lab.CheckStatus(t)
		if out, err := l.Run("-H", l.Socket(1), "down"); err != nil {
			t.Errorf("end the restored node: %v\n%s", err, out)
		}
	})
	l.RunDocumented(t, 1, "Restore after all managers are lost", 0)
	awaitAccess(t, l, file)
	wantRemoved(t, l.Binary, "--host", removed)

	lab.ExpectProblem(t, health.CodeTakeOver)
	lab.ExpectProblem(t, health.CodeNodeDown)
}
