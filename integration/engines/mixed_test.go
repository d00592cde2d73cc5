package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestMixedSwarm: a node with Docker, one with Podman and one that runs containers itself form a swarm. Each has an
// image that the others copy. The tasks of one service move among them, and every request is answered.
//
//test:tags mixed
func TestMixedSwarm(t *testing.T) {
	skiptest.NotInCI(t)
	if os.Getuid() == 0 {
		skiptest.Elsewhere(t, "`make test-all ROWS=mixed` runs this test with an unprivileged account")
	}
	lab.Installed(t, "podman", "--version")
	podman, docker := startPodman(t), lab.EngineHost(t)
	image := func(node string) string { return fmt.Sprintf("meshswarm-test/%s:%d", node, os.Getpid()) }
	t.Cleanup(func() { // after the end of the nodes; an engine may not have all of them
		for _, host := range []string{docker, podman} {
			_, _ = lab.Command("docker", []string{"DOCKER_HOST=" + host},
				"rmi", image("node1"), image("pod"), image("own"))
		}
	})
	l := lab.NewOn(t, docker, 1, 1)
	token := strings.TrimSpace(l.On(t, 1, "join-token", "-q", "manager"))
	engines := map[string]string{"node1": l.Engine}
	for i, n := range []struct{ name, engine string }{
		{"pod", "--docker-host=" + podman}, {"own", "--runtime=builtin"},
	} {
		node := lab.NewSoleNode(t, l)
		node.Up(t, "--join", lab.Addr(1)+":2377", "--token", token, "--listen-addr", lab.Addr(i+2),
			"--publish-addr", lab.Addr(i+2), "--hostname", n.name, n.engine)
		engines[n.name] = node.Host
	}
	all := *l
	all.Nodes = len(engines)

	var stack strings.Builder
	fmt.Fprintln(&stack, "networks: {app: {external: true}}\nservices:")
	for node, engine := range engines {
		makeImage(t, l, engine, image(node))
		fmt.Fprintf(&stack, "  of-%s: {image: '%s', networks: [app], deploy: {mode: global}}\n", node, image(node))
	}
	fmt.Fprintf(&stack, "  web: {image: '%s', networks: [app], ports: ['8126:8080'], deploy: {replicas: 3}}\n",
		image("own"))
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(stack.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "network", "create", "app")
	l.On(t, 1, "deploy", "--wait", "--compose-file", file, "mixed")
	for node := range engines {
		for on := range engines {
			l.TaskOn(t, "mixed_of-"+node, on)
		}
		l.TaskOn(t, "mixed_web", node)
	}

	l.Deploy(t, lab.Unwatched, "--name", "client", "--network", "app", "--constraint", "node.hostname==node1",
		images.Probe)
	stop := all.LoadService(t, "mixed_web", 8080, 8126)
	for _, node := range []string{"own", "pod"} {
		l.On(t, 1, "node", "update", "--availability", "drain", node)
		awaitNone(t, l, "mixed_web", node)
		l.AwaitReplicas(t, time.Minute, "mixed_web", "3/3")
		l.On(t, 1, "node", "update", "--availability", "active", node)
	}
	l.On(t, 1, "service", "update", "--constraint-add", "node.hostname!=node1", "mixed_web")
	awaitNone(t, l, "mixed_web", "node1")
	l.On(t, 1, "service", "scale", "mixed_web=6")
	l.On(t, 1, "service", "scale", "mixed_web=2")
	for _, node := range []string{"own", "pod"} {
		l.TaskOn(t, "mixed_web", node)
	}
	if r := stop(); r.Failed > 0 {
		t.Errorf("%d of %d requests failed:\n%s", r.Failed, r.Sent, strings.Join(r.Errors, "\n"))
	}
	checkVolumeMoves(t, l)
}

// checkVolumeMoves moves a volume with its writer from engine to engine. Each pauses the writer for an export.
func checkVolumeMoves(t *testing.T, l *lab.Lab) {
	name, archive := fmt.Sprint("meshswarm-test-moved-", os.Getpid()), filepath.Join(t.TempDir(), "volume.tar")
	l.On(t, 1, "volume", "create", "--node", "node1", name)
	l.Deploy(t, lab.Unwatched, "--name", "writer", "--stop-grace-period", "1s", "--mount", "target=/data,source="+name,
		images.Tools, "sh", "-c", `cd /data; test -e log || { umask 027; : >log; busybox chown 70:71 log; }
			trap exit TERM; while :; do echo >>log; sleep 0.01; done`)
	written := 0
	for _, node := range []string{"node1", "pod", "own"} {
		if node != "node1" {
			l.On(t, 1, "volume", "move", name, "--to", node)
		}
		l.TaskOn(t, "writer", node)
		lab.Eventually(t, time.Minute, "more in the volume on "+node, func() error {
			if said := l.On(t, 1, "volume", "export", "-q", "--pause", "1m", "-o", archive, name); said != "" {
				t.Fatalf("the export on %s says: %s", node, said)
			}
			size := 0
			out, err := lab.Command("tar", nil, "--numeric-owner", "-tvf", archive, "./log")
			_, _ = fmt.Sscanf(out, "-rw-r----- 70/71 %d", &size)
			if size <= written {
				return fmt.Errorf("after %d bytes: %s, %v", written, out, err)
			}
			written = size
			return nil
		})
	}
}

// makeImage makes an image with the example's program that only one engine has.
func makeImage(t *testing.T, l *lab.Lab, host, name string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "name"), []byte(name), 0o644); err != nil {
		t.Fatal(err)
	}
	files := filepath.Join(dir, "files.tar")
	container := strings.TrimSpace(l.OnEngine(t, "create", "--network", "none", images.Web))
	l.OnEngine(t, "export", "--output", files, container)
	l.OnEngine(t, "rm", container)
	for _, args := range [][]string{
		{"tar", "--append", "--file", files, "--directory", dir, "name"},
		{"docker", "--host", host, "import", "--change", `ENTRYPOINT ["/web"]`, "--change", "ENV REDIS=", files, name},
	} {
		if out, err := lab.Command(args[0], nil, args[1:]...); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// awaitNone waits until no task of a service is left on a node.
func awaitNone(t *testing.T, l *lab.Lab, service, node string) {
	t.Helper()
	lab.Eventually(t, time.Minute, service+" gone from "+node, func() error {
		out := l.On(t, 1, "service", "ps", service, "--filter", "node="+node, "--format", "{{.CurrentState}}")
		if strings.Contains(out, "Running") {
			return fmt.Errorf("its tasks there: %s", out)
		}
		return nil
	})
}
