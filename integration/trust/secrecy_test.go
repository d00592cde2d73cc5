package trust

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// TestSecrecy: join tokens appear only in responses to requests for them, and secrets and configs only in their tasks.
// The CA's key is never stored unencrypted. All files belong to the account alone.
func TestSecrecy(t *testing.T) {
	l := lab.New(t, 2, 2, "--metrics")
	l.Deploy(t, lab.Unwatched, "--name", "probe", "--replicas", "2", images.Probe)
	secrets := map[string][]byte{}
	for _, role := range []string{"worker", "manager"} {
		token := strings.TrimSpace(l.On(t, 1, "join-token", "-q", role))
		secrets["the "+role+"s' token"] = []byte(token[strings.LastIndexByte(token, '-')+1:])
	}
	for name, secret := range secrets {
		if len(secret) != 25 {
			t.Fatalf("%s has a secret of %d characters", name, len(secret))
		}
	}
	maps.Copy(secrets, useSecrets(t, l))
	maps.Copy(secrets, rotateKeys(t, l))
	for name, secret := range maps.Clone(secrets) {
		secrets[name+" (base64)"] = []byte(base64.RawStdEncoding.EncodeToString(secret)[:len(secret)])
	}
	crash(t, l, 2)
	checkResponsesHide(t, l, secrets)

	nodeKeys := 0
	err := filepath.WalkDir(l.Dir, func(path string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if errors.Is(err, fs.ErrNotExist) && path != l.Dir {
			return nil // the nodes are running
		}
		if err != nil {
			return err
		}
		// Files inside the data directory are protected by its mode.
		door := !d.IsDir() || filepath.Base(path) == "data" || filepath.Dir(path) == l.Dir
		// Containers have these files under /etc, and may read them as any user.
		switch filepath.Base(path) {
		case "hosts", "hostname", "resolv.conf":
			door = filepath.Base(filepath.Dir(filepath.Dir(path))) != "sandboxes"
		}
		if door && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v: others can read it", path, info.Mode())
		}
		if !info.Mode().IsRegular() {
			return nil
		}
		b, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for name, secret := range secrets {
			if bytes.Contains(b, secret) {
				t.Errorf("%s contains %s", path, name)
			}
		}
		// A node's own key is the only one that its disk may have unencrypted.
		if n := bytes.Count(b, []byte("PRIVATE KEY-----")); n > 0 {
			nodeKeys++
			if filepath.Base(path) != "swarm-node.key" || n != 2 {
				t.Errorf("%s contains an unencrypted key", path)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if nodeKeys != 2 {
		t.Errorf("%d nodes' keys on disk, want 2", nodeKeys)
	}

	// A crash does not write the memory to disk, even if the machine pipes core dumps to a program.
	for _, pid := range l.Agents(t) {
		limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", pid))
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`Max core file size +[01] `).Match(limits) {
			t.Errorf("node %d may dump core:\n%s", pid, limits)
		}
	}

	secrets["the token of a node in the foreground"] = joinInForeground(t, l)
	// Nor can other users see secrets in the list of processes or in a container's description.
	processes, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range processes {
		for _, file := range []string{"cmdline", "environ"} {
			b, err := os.ReadFile(filepath.Join(p, file))
			if err != nil {
				continue // ended, or of another account
			}
			for name, secret := range secrets {
				if bytes.Contains(b, secret) {
					t.Errorf("%s/%s shows %s", p, file, name)
				}
			}
		}
	}
	swarm := strings.TrimSpace(l.Docker(t, 1, "info", "--format", "{{.Swarm.Cluster.ID}}"))
	ids := strings.Fields(l.OnEngine(t, "ps", "-aq", "--filter", "label=meshswarm.swarm="+swarm))
	text, err := lab.Command("docker", nil, append([]string{"--host", l.Engine, "inspect"}, ids...)...)
	// Containers may have been removed meanwhile, which adds errors to the output.
	if !strings.Contains(text, `"meshswarm.task"`) {
		t.Errorf("docker inspect: %v\n%s", err, text)
	}
	described := []byte(text)
	for name, secret := range secrets {
		if bytes.Contains(described, secret) {
			t.Errorf("a container's description contains %s", name)
		}
	}
	removeAndWait(t, l, "vault")
}

// rotateKeys makes a new CA and new join tokens, and sets an unlock key twice. It returns all of their secrets.
func rotateKeys(t *testing.T, l *lab.Lab) map[string][]byte {
	t.Helper()
	l.Docker(t, 1, "swarm", "ca", "--rotate", "--quiet")
	out := map[string][]byte{}
	for _, role := range []string{"worker", "manager"} {
		token := strings.TrimSpace(l.Docker(t, 1, "swarm", "join-token", "--rotate", "-q", role))
		out["the "+role+"s' next token"] = []byte(token[strings.LastIndexByte(token, '-')+1:])
	}
	l.Docker(t, 1, "swarm", "update", "--autolock=true")
	for name, args := range map[string][]string{"the unlock key": {"-q"}, "the next unlock key": {"--rotate", "-q"}} {
		key := strings.TrimSpace(l.Docker(t, 1, append([]string{"swarm", "unlock-key"}, args...)...))
		out[name] = []byte(strings.TrimPrefix(key, "SWMKEY-1-"))
	}
	keyFiles(t, l, "SEALED PRIVATE KEY")
	l.Docker(t, 1, "swarm", "update", "--autolock=false")
	keyFiles(t, l, "PRIVATE KEY")
	return out
}

// keyFiles waits until each node has one key on disk, in a PEM block of this type.
func keyFiles(t *testing.T, l *lab.Lab, kind string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "nodes' keys as "+kind, func() error {
		files, err := filepath.Glob(filepath.Join(l.Dir, "node*", "data", "certificates", "*.key*"))
		if err != nil || len(files) != l.Nodes {
			return fmt.Errorf("files %v, %w", files, lab.ErrOr(err))
		}
		for _, f := range files {
			if b, err := os.ReadFile(f); err != nil || !bytes.HasPrefix(b, []byte("-----BEGIN "+kind+"-----")) {
				return fmt.Errorf("%s has another type, %w", f, lab.ErrOr(err))
			}
		}
		return nil
	})
}

// crash ends a node like a panic does: with the stacks of all goroutines in the log.
func crash(t *testing.T, l *lab.Lab, i int) {
	t.Helper()
	if err := syscall.Kill(l.Agents(t)[i-1], syscall.SIGQUIT); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "the stacks", func() error {
		log, err := os.ReadFile(filepath.Join(l.Dir, fmt.Sprintf("node%d", i), "log"))
		if err == nil && bytes.Count(log, []byte("\ngoroutine ")) < 20 {
			err = errors.New("the log has no stacks")
		}
		return err
	})
	name := fmt.Sprintf("node%d", i)
	lab.Eventually(t, time.Minute, "the end of "+name, func() error {
		for line := range strings.Lines(l.Control(t, "ps")) {
			if f := strings.Fields(line); f[0] == name && f[2] == "stopped" {
				return nil
			}
		}
		return errors.New("it still runs")
	})
	l.Control(t, "start", name)
}

// supportBundle returns the content of node1's support bundle, with its log.
func supportBundle(t *testing.T, l *lab.Lab) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	l.On(t, 1, "support-bundle", "--output", file, "--data-dir", filepath.Join(l.Dir, "node1", "data"),
		"--docker-host", l.Engine)
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(unpacked)
	if err != nil || !bytes.Contains(text, []byte("vault")) {
		t.Errorf("the support bundle has %d bytes and does not name the service, %v", len(text), err)
	}
	return string(text)
}

// backup returns the content of a backup, and adds its passphrase to the secrets.
func backup(t *testing.T, l *lab.Lab, secrets map[string][]byte) string {
	t.Helper()
	secrets["the passphrase"] = []byte(state.NewID())
	dir := t.TempDir()
	pass, file := filepath.Join(dir, "pass"), filepath.Join(dir, "backup")
	if err := os.WriteFile(pass, secrets["the passphrase"], 0o600); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "backup", "--passphrase-file", pass, file)
	text, err := os.ReadFile(file)
	if err != nil || len(text) < 1<<10 {
		t.Errorf("a backup of %d bytes, %v", len(text), err)
	}
	return string(text)
}

// joinInForeground starts a node in the foreground with the token as an argument, and returns the token's secret.
func joinInForeground(t *testing.T, l *lab.Lab) []byte {
	t.Helper()
	token, dir := strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker")), t.TempDir()
	cmd := exec.Command(l.Binary, "up", "--data-dir", filepath.Join(dir, "d"), "--socket", filepath.Join(dir, "s"),
		"--listen-addr", "127.0.0.9",
		"--hostname", "open", "--docker-host", l.Engine, "--join", lab.Addr(1)+":2377", "--token", token)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("the node in the foreground: %v", err)
		}
	})
	l.NodesAre(t, 1, "open Ready ")
	return []byte(token[strings.LastIndexByte(token, '-')+1:])
}

// checkResponsesHide checks all responses of the API and the metrics.
func checkResponsesHide(t *testing.T, l *lab.Lab, secrets map[string][]byte) {
	t.Helper()
	answers := map[string]string{}
	api := &http.Client{Timeout: time.Minute,
		Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(l.Socket(1), "unix://"))
			}}}
	for _, path := range []string{
		"info", "version", "nodes", "services", "services?status=true", "tasks", "secrets", "networks", "volumes",
		"containers/json?all=1", "meshswarm/volumes",
	} {
		// After the crash, the managers have to elect a leader again.
		lab.Eventually(t, time.Minute, "GET /"+path, func() error {
			resp, err := api.Get("http://docker/" + path)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			out, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != http.StatusOK || len(out) < 3 {
				return fmt.Errorf("%s, %w %s", resp.Status, lab.ErrOr(err), out)
			}
			answers["GET /"+path] = string(out)
			return nil
		})
	}
	metrics, err := lab.Fetch("http://"+lab.Addr(1)+":9464/metrics", time.Minute)
	if err != nil {
		t.Error(err)
	}
	answers["the metrics"] = metrics
	answers["the support bundle"] = supportBundle(t, l)
	answers["a backup"] = backup(t, l, secrets)
	for name, secret := range secrets {
		for from, text := range answers {
			if strings.Contains(text, string(secret)) {
				t.Errorf("%s shows %s", from, name)
			}
		}
	}
}
