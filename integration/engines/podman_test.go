package engines

import (
	"errors"
	"fmt"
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
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// startPodman serves Podman's API for the account that runs the tests, and returns its address.
func startPodman(t *testing.T, flags ...string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "msw")
	if err != nil {
		t.Fatal(err)
	}
	host := "unix://" + filepath.Join(dir, "podman.sock")
	args := append(flags, "system", "service", "--time", "0", host)
	if _, err := exec.LookPath("runc"); err == nil { // crun refuses machines with both versions of control groups
		args = append([]string{"--runtime", "runc"}, args...)
	}
	service := exec.Command("podman", args...)
	said, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer said.Close()
	service.Stdout, service.Stderr = said, said
	service.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := service.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// Podman runs itself again in a user namespace.
		if err := syscall.Kill(-service.Process.Pid, syscall.SIGKILL); err != nil {
			t.Error(err)
		}
		_ = service.Wait() // it was killed
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	lab.Eventually(t, time.Minute, "Podman", func() error {
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + host}, "info")
		if err != nil {
			cause, _ := os.ReadFile(said.Name()) // it only adds to the error
			return fmt.Errorf("%w %s\nPodman has printed: %s", err, out, cause)
		}
		return nil
	})
	return host
}

// TestPodman: a node with Podman as its engine, without privileges, beside one with Docker.
//
//test:tags mixed
func TestPodman(t *testing.T) {
	if os.Getuid() == 0 {
		skiptest.Elsewhere(t, "`make test-all ROWS=mixed` runs this test with an unprivileged account")
	}
	lab.Installed(t, "podman", "--version")
	podman := startPodman(t)
	l := lab.New(t, 1, 1)
	n := lab.NewSoleNode(t, l)
	const addr = "127.0.0.77"
	n.Up(t, "--join", lab.Addr(1)+":2377", "--token", strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker")),
		"--listen-addr", addr,
		"--publish-addr", addr, "--hostname", "pod", "--docker-host", podman)
	do := func(args ...string) string {
		t.Helper()
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + podman}, args...)
		if err != nil {
			t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(out)
	}

	// The engine gets the image from the other node.
	l.On(t, 1, "network", "create", "app")
	l.Deploy(t, lab.Unwatched, "--name", "both", "--mode", "global", "--network", "app", "--publish", "8124:8080",
		images.Probe)
	for _, from := range []string{lab.Addr(1), addr} {
		by := map[string]bool{}
		lab.Eventually(t, time.Minute, "responses of both tasks at "+from, func() error {
			out, err := lab.Fetch("http://"+from+":8124/", 15*time.Second)
			if err != nil {
				return err
			}
			by[strings.Fields(out + " ?")[0]] = true
			if len(by) < 2 {
				return fmt.Errorf("only %v responded", by)
			}
			return nil
		})
	}

	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("sesame"), 0o600); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "secret", "create", "key", key)
	l.Deploy(t, lab.Unwatched, "--name", "one", "--network", "app", "--constraint", "node.hostname==pod",
		"--hostname", "own-name", "--secret", "key", "--secret-env", "KEY=key",
		"--mount", "type=volume,source=podman-test,target=/data", "--health-interval", "1s",
		"--health-cmd", `test -e /data && test "${#KEY}" = 6`,
		"--label", `meshswarm.pre_start=sh -c 'test ${#KEY} = 6'`,
		"--label", `meshswarm.post_start=sh -c 'test ${#KEY} = 6'`,
		images.Tools, "sh", "-c", `trap "echo bye; exit 0" TERM; while :; do sleep 0.1; done`)
	out := l.On(t, 1, "service", "exec", "one", "sh",
		"-c", "cat /run/secrets/key; echo; hostname; echo kept >/data/file")
	if strings.TrimSpace(out) != "sesame\nown-name" {
		t.Errorf("in the container: %q", out)
	}
	checkSecretVariable(t, l, do)
	mounts, err := lab.Command("podman", nil, "unshare", "cat", "/proc/self/mounts")
	inMemory := regexp.MustCompile(`(?m)^\S+ \S+/volumes/meshswarm-sandbox-\S+ (ramfs|tmpfs) `)
	if err != nil || !inMemory.MatchString(mounts) {
		t.Errorf("the secret is not only in memory: %v\n%s", err, mounts)
	}
	if out := l.On(t, 1, "service", "top", "one"); !strings.Contains(out, "one.1 ") || !strings.Contains(out, "trap") {
		t.Errorf("top:\n%s", out)
	}

	// A task that dies is replaced, one that is updated ends by itself, and the data remains.
	before := do("ps", "-q", "--filter", "name=^one")
	do("kill", before)
	lab.Eventually(t, time.Minute, "another container", func() error {
		if now := do("ps", "-q", "--filter", "name=^one"); now == "" || now == before {
			return errors.New(now)
		}
		return nil
	})
	l.AwaitReplicas(t, time.Minute, "one", "1/1")
	old := do("ps", "-q", "--filter", "name=^one")
	l.On(t, 1, "service", "update", "--env-add", "A=1", "one")
	if out := do("inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", old); out != "exited 0" {
		t.Errorf("the updated task's container: %s, want it to have ended by itself", out)
	}
	if out := l.On(t, 1, "service", "exec", "one", "cat", "/data/file"); strings.TrimSpace(out) != "kept" {
		t.Errorf("the volume has %q", out)
	}
	l.On(t, 1, "service", "rm", "one", "both")
	ofSwarm := l.SwarmFilter(t) // an interrupted run leaves its containers in the account's engine
	lab.Eventually(t, time.Minute, "removal of the services", func() error {
		if left := do("ps", "-aq", "--filter", ofSwarm); left != "" {
			return errors.New(left)
		}
		return nil
	})
	do("volume", "rm", "podman-test") // fails if the volume does not exist
}

// checkSecretVariable checks the variable KEY of the service "one", and that an image's own health check gets one. do
// runs the docker command with Podman.
func checkSecretVariable(t *testing.T, l *lab.Lab, do func(...string) string) {
	variables := l.On(t, 1, "service", "exec", "one", "sh", "-c", `echo "$KEY"; cat /proc/1/environ`)
	if !strings.HasPrefix(variables, "sesame\n") || !strings.Contains(variables, "\x00KEY=sesame\x00") {
		t.Errorf("the secret is not a variable of the exec and the task: %q", variables)
	}
	id := do("ps", "-q", "--no-trunc", "--filter", "name=^one")
	files := filepath.Join(do("info", "--format", "{{.DockerRootDir}}"), "*-containers", id)
	found, _ := lab.Command("sh", nil, "-c", "grep -rlD skip /dev/secret-env "+files+"; grep -rlD skip sesame "+files+
		" | sed 's/^/leak: /'")
	if !strings.Contains(found, "config.json") || strings.Contains(found+do("inspect", id), "sesame") ||
		strings.Contains(found, "leak") {
		t.Errorf("the engine has the secret, or its files were not found:\n%s", found)
	}
	l.Deploy(t, lab.Unwatched, "--name", "checked", "--constraint", "node.hostname==pod", "--secret-env", "KEY=key",
		"--stop-grace-period", "0s", images.Web)
	check := do("inspect", "--format", "{{.Config.Healthcheck.Test}}", do("ps", "-q", "--filter", "name=^checked"))
	if !strings.HasPrefix(check, "[CMD /dev/secret-env ") {
		t.Errorf("the image's health check is %s", check)
	}
	l.On(t, 1, "service", "rm", "checked")
}
