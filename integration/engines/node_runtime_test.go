package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// soleBuiltin is a swarm of one node with the built-in engine and the image Tools.
type soleBuiltin struct {
	*lab.SoleNode
	// greeting is what its first start has printed. out is a directory that its containers have at /out.
	greeting, out string
}

func startSoleBuiltin(t *testing.T, program string) *soleBuiltin {
	t.Helper()
	if err := userns.Check(); err != nil {
		skiptest.Lacks(t, "the built-in engine needs user namespaces: %v", err)
	}
	skiptest.Program(t, "docker", "docker-cli")
	source := lab.EngineHost(t)
	t.Setenv(client.EnvOverrideHost, "")
	n := &soleBuiltin{SoleNode: lab.NewSoleNode(t, &lab.Lab{Binary: program}), out: t.TempDir()}
	n.greeting = n.Up(t, "--runtime", "builtin", "--listen-addr", "127.0.0.78")
	archive := filepath.Join(t.TempDir(), "tools.tar")
	if out, err := lab.Command("docker", nil, "--host", source, "save", "--output", archive, images.Tools); err != nil {
		t.Fatalf("docker save: %v\n%s", err, out)
	}
	n.Do(t, "image", "load", "--input", archive)
	return n
}

// careful returns the last arguments of a container that writes to a file in out which kernel it has, and when it has
// had its stop signal and some time to end.
func (n *soleBuiltin) careful(file string) []string {
	return []string{
		"--mount", "type=bind,src=" + n.out + ",dst=/out", "--stop-signal", "SIGUSR1", images.Tools, "sh", "-c",
		`exec >>/out/` + file + `; trap 'sleep 2; echo clean; exit' USR1
		if busybox dmesg 2>&1 | busybox grep -q 'Starting gVisor'; then echo gvisor; else echo native; fi
		while :; do sleep 0.1; done`,
	}
}

func (n *soleBuiltin) wrote(file string) string {
	text, _ := os.ReadFile(filepath.Join(n.out, file))
	return strings.Join(strings.Fields(string(text)), " ")
}

func (n *soleBuiltin) await(t *testing.T, file, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, file+": "+want, func() error {
		if got := n.wrote(file); got != want {
			return fmt.Errorf("it has written %q", got)
		}
		return nil
	})
}

func contains(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("no %q in:\n%s", want, text)
	}
}

// TestRuntimeChanges: a node keeps its runtime until its owner changes it, and its tasks stop cleanly then.
//
//test:tags own-engine
func TestRuntimeChanges(t *testing.T) {
	skiptest.NotInCI(t)
	n := startSoleBuiltin(t, lab.Binary(t))
	n.Terminate(t)
	n.Up(t, "--oci-runtime", "gvisor")
	n.Do(t, append([]string{"service", "create", "--name", "db"}, n.careful("db")...)...)
	n.await(t, "db", "gvisor")

	n.Terminate(t)
	contains(t, n.Up(t), "with gVisor (chosen with --oci-runtime)")
	contains(t, n.Do(t, "node", "inspect", "--pretty", "self"), "gvisor (chosen with --oci-runtime)")
	lab.Eventually(t, time.Minute, "a command beside the task, whose locks hold", func() error {
		if out, err := n.Run("-H", n.Host, "run", "-T", "db", "sh", "-c", ":"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})

	contains(t, n.Up(t, "--oci-runtime", "native"), "with the native runtime (chosen with --oci-runtime)")
	n.await(t, "db", "gvisor clean native")
	n.Terminate(t) // its task goes on, and must not do so in a node that asks for gVisor
	contains(t, n.Up(t, "--oci-runtime", "gvisor"), "with gVisor (chosen with --oci-runtime)")
	n.await(t, "db", "gvisor clean native clean gvisor")
}

// TestMachineShutsDown: containers stop with the machine and with `down`, and not with the node alone.
// scripts/vm/run.sh shows the same with a real systemd.
//
//test:tags own-engine
func TestMachineShutsDown(t *testing.T) {
	skiptest.NotInCI(t)
	tools := t.TempDir()
	systemIs := func(state string) {
		if err := os.WriteFile(tools+"/systemctl", []byte("#!/bin/sh\necho "+state+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	systemIs("running")
	t.Setenv("PATH", tools+":"+os.Getenv("PATH"))
	n := startSoleBuiltin(t, lab.Binary(t))
	contains(t, n.greeting, "with the native runtime (the default)")
	create := []string{"service", "create", "--detach", "--restart-delay", "0s", "--name"}
	n.Do(t, append(append(create, "plain"), n.careful("plain")...)...)
	n.Do(t, append(append(create, "boxed", "--label", "meshswarm.runtime=gvisor"), n.careful("boxed")...)...)
	run := []string{"run", "--detach", "--network", "none", "--restart", "unless-stopped"}
	if out, err := n.Docker("", append(run, n.careful("hand")...)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	kernels := map[string]string{"plain": "native", "boxed": "gvisor", "hand": "native"}
	haveWritten := func(when, pattern string) {
		t.Helper()
		for file, kernel := range kernels {
			got, want := n.wrote(file), strings.ReplaceAll(pattern, "runs", kernel)
			if got != want {
				t.Errorf("%s, %s has written %q, want %q", when, file, got, want)
			}
		}
	}
	for file, kernel := range kernels {
		n.await(t, file, kernel)
	}
	if out := n.Do(t, "status"); strings.Contains(out, "can write to") {
		t.Errorf("status warns of tasks whose locks hold:\n%s", out)
	}

	n.Terminate(t)
	n.Up(t)
	haveWritten("after the node's restart", "runs")
	systemIs("stopping")
	n.Terminate(t)
	haveWritten("at the node's end in a shutdown", "runs clean")
	systemIs("running")
	n.Up(t)
	for file, kernel := range kernels {
		n.await(t, file, kernel+" clean "+kernel)
	}
	n.Do(t, "down")
	haveWritten("after down", "runs clean runs clean")
	n.Up(t)
}
