package engines

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// baseSize is the size of the layer that all versions of TestLayers's image have.
const baseSize = 8 << 20

var layersProject = map[string]string{
	"Dockerfile": "ARG BASE\nFROM $BASE\nCOPY page /\n" +
		`CMD ["sh", "-c", "trap exit TERM; cat /page; sleep 1000 & wait"]`,
	"compose.yaml": `name: layers
services:
  web: &app
    build: {context: ., args: [BASE]}
    deploy: {mode: global, update_config: {monitor: 1ms, parallelism: 0}}
  worker: *app
`,
}

// layersNode is a manager with its own engine.
type layersNode struct {
	buildNode
	name    string
	metrics string // the URL
}

// received returns how many bytes of images the node has got from others.
func (n layersNode) received(t *testing.T) float64 {
	t.Helper()
	found := regexp.MustCompile(`\nmeshswarm_image_received_bytes_total (\S+)`).FindStringSubmatch(
		lab.AnswerOf(t, n.metrics))
	if found == nil {
		t.Fatalf("%s has no such metric", n.name)
	}
	bytes, _ := strconv.ParseFloat(found[1], 64)
	return bytes
}

// layersSwarm has managers of several kinds. The first one has the image base:1.
type layersSwarm struct{ nodes []layersNode }

func (s *layersSwarm) add(t *testing.T, name string, n *lab.SoleNode, args ...string) {
	t.Helper()
	addr := lab.Addr(len(s.nodes) + 1)
	if len(s.nodes) > 0 {
		args = append(args, "--join", lab.Addr(1)+":2377", "--token", s.nodes[0].Do(t, "join-token", "-q", "manager"))
	}
	n.Up(t, append(args, "--listen-addr", addr, "--publish-addr", addr, "--hostname", name,
		"--metrics-addr", addr+":9464")...)
	env := []string{"BINARY=" + lab.Binary(t), "MESHSWARM_HOST=" + n.Host, "DOCKER_CONFIG=" + t.TempDir()}
	s.nodes = append(s.nodes, layersNode{buildNode{n, env}, name, "http://" + addr + ":9464/metrics"})
	if len(s.nodes) > 1 {
		return
	}
	n.Do(t, "swarm", "update", "--dispatcher-heartbeat", "10s") // the nodes share the processors
	base := map[string]string{"Dockerfile": "FROM " + images.Tools + "\nCOPY data /\n"}
	s.nodes[0].must(t, base, fmt.Sprintf("docker -H %s save %s | m image load; head -c %d /dev/urandom >data; "+
		"m build --tag base:1 .", lab.EngineHost(t), images.Tools, baseSize))
}

// deploy builds and deploys a new page, expects it on all nodes, and returns the image's name.
func (s *layersSwarm) deploy(t *testing.T, builder layersNode, base string) string {
	t.Helper()
	page := rand.Text()
	builder.must(t, layersProject, fmt.Sprintf("echo %s >page; BASE=%s m deploy --build --wait", page, base))
	lab.Eventually(t, time.Minute, "the page on all nodes", func() error {
		if out := builder.Do(t, "service", "logs", "layers_web"); strings.Count(out, page) != len(s.nodes) {
			return fmt.Errorf("no %s from each in:\n%s", page, out)
		}
		return nil
	})
	for _, n := range s.nodes { // such as that an engine has refused an archive without the lower layers
		log, _ := os.ReadFile(filepath.Join(n.Dir, "d", "log"))
		if warning := regexp.MustCompile(`.*WARN.*component=image.*`).Find(log); warning != nil {
			t.Fatalf("%s: %s", n.name, warning)
		}
	}
	return builder.Do(t, "service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "layers_web")
}

// TestLayers: two services have the same build, and run on nodes of all kinds. Each node gets the first version once,
// and of the next ones only the changed layer, whichever engine has built them.
func TestLayers(t *testing.T) {
	lab.AsRoot(t, "start nodes of several accounts and engines")
	l, s := &lab.Lab{Binary: lab.Binary(t)}, &layersSwarm{}
	s.add(t, "native", lab.NewSoleNode(t, l), "--runtime=builtin")
	s.add(t, "account", lab.NewAccountNode(t, l), "--runtime=builtin", "--oci-runtime=gvisor")
	builders := s.nodes[:1]
	if !skiptest.Once() {
		docker, podman := newEngine(t).host(), startRootPodman(t)
		s.add(t, "docker", lab.NewSoleNode(t, l), "--docker-host="+docker)
		s.add(t, "podman", lab.NewSoleNode(t, l), "--docker-host="+podman)
		s.add(t, "range", lab.NewRangeNode(t, l), "--runtime=builtin")
		builders = s.nodes
	}

	name := s.deploy(t, s.nodes[0], "base:1")
	size, _ := strconv.ParseFloat(s.nodes[0].Do(t, "image", "inspect", "--format", "{{.Size}}", name), 64)
	for _, n := range s.nodes[1:] {
		if got := n.received(t); got < baseSize || got > size {
			t.Errorf("%s has received %.0f bytes of an image of %.0f", n.name, got, size)
		}
	}
	base := "base:1"
	for _, builder := range builders {
		before := map[string]float64{}
		for _, n := range s.nodes {
			before[n.name] = n.received(t)
		}
		base = s.deploy(t, builder, base) // only the first node has base:1
		for _, n := range s.nodes {
			if got := n.received(t) - before[n.name]; got > 20_000 {
				t.Errorf("%s has received %.0f bytes for a line from %s", n.name, got, builder.name)
			}
		}
	}
}

// startRootPodman starts a Podman with its own, empty store.
func startRootPodman(t *testing.T) string {
	t.Helper()
	lab.Installed(t, "podman", "--version")
	dir := t.TempDir()
	// By default root's Podman asks for higher limits than some machines allow.
	settings := "[containers]\ndefault_ulimits = ['nofile=1024:1024', 'nproc=1024:1024']\n"
	if err := os.WriteFile(dir+"/containers.conf", []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CONTAINERS_CONF", dir+"/containers.conf")
	return startPodman(t, "--root", dir+"/root", "--runroot", dir+"/run", "--tmpdir", dir+"/tmp",
		"--storage-driver", "overlay", "--storage-opt", "overlay.skip_mount_home=true")
}
