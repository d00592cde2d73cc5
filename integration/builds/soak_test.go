package builds

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var deploys = flag.Int("deploys", 12, "how many deploys TestSoak makes; 60 would fill its disks")

const (
	soakDisk = 640 << 20
	// soakLayer is what each deploy adds to its image.
	soakLayer = 12 << 20
	// soakSpare is what a build with RUN needs of a disk.
	soakSpare = 128 << 20

	soakDockerfile = "FROM " + images.Shell + `
COPY payload /
COPY index.html /www/
CMD ["busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
`
	soakCompose = `services:
  web:
    build: .
    image: ` + registryAddr + `/shop/web
    ports: ["8080:8080"]
    stop_grace_period: 1s
    deploy:
      mode: global
      update_config: {parallelism: 0, monitor: 1s}
  cache:
    image: ` + soakPulled + `
    command: [sleep, 1d]
    stop_grace_period: 0s
`
	// soakPulled is the only image that the registry has.
	soakPulled = registryAddr + "/lib/shell:1"

	// A preview refuses to start on the data of an earlier one.
	previewCompose = `services:
  web:
    build: .
    command: [sh, -ec, "test ! -e /data/db; cp /payload /data/db; exec busybox httpd -f -p 8080 -h /www"]
    ports: ["8081:8080"]
    volumes: ["data:/data"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1s}}
volumes: {data: }
`
	// previewEvery is after how many deploys a preview comes and goes.
	previewEvery = 6
)

// soak is three managers with small disks, and a project.
type soak struct {
	*lab.Machines
	t   *testing.T
	dir string
}

// TestSoak deploys a changed image again and again, through each manager in turn, while managers pause and restart.
// Previews come and go in between. Each deploy serves its own code, the disks keep room with no command by hand, and
// even after `system prune --all` each deploy in the history can be rolled back to. Only the first manager has the
// base.
func TestSoak(t *testing.T) {
	skiptest.NotInCI(t)
	s := &soak{Machines: lab.NewMachinesWithEngines(t, 3), t: t, dir: t.TempDir()}
	for _, n := range s.Nodes {
		s.OwnDisk(n.Number, soakDisk)
	}
	s.Swarm(len(s.Nodes))
	(&builder{engine: s.Nodes[0].API}).load(t, images.Shell)
	s.On(1, "image", "share", images.Shell)
	s.On(1, "access", "add", "previews", "--stack", "preview-*", "--remove-volumes", "--output", s.path("access"))
	registry := startRegistry(t, s.Machines)
	s.On(1, "image", "tag", images.Shell, soakPulled)
	s.On(1, "image", "push", soakPulled)
	registry.requests(t)
	s.write(".dockerignore", []byte("access\n"))
	s.write("preview.yaml", []byte(previewCompose))
	s.write("Dockerfile", []byte(soakDockerfile))
	s.write("compose.yaml", []byte(soakCompose))

	for deploy := 1; deploy <= *deploys; deploy++ {
		via := deploy%len(s.Nodes) + 1
		s.deploy(deploy, via)
		if deploy%previewEvery == 0 {
			s.preview(deploy)
		}
		s.checkDisks(deploy, via)
		s.disturb(deploy, via)
	}
	requests := registry.requests(t)
	t.Logf("requests at the registry: %v", requests)
	for request, count := range requests {
		// A manager downloads the manifest and the configuration once after each start, and a node may pull the layer.
		limit := len(s.Nodes) + *deploys/4
		if strings.HasSuffix(request, "blobs") {
			limit += len(s.Nodes)
		}
		isTooOften := strings.HasPrefix(request, "GET") && count > limit
		if strings.Contains(request, "shop/web") || isTooOften {
			t.Errorf("the registry got %d requests %s", count, request)
		}
	}
	if heads := requests["HEAD lib/shell manifests"]; heads < *deploys {
		t.Errorf("%d deploys have resolved the tag %d times", *deploys, heads)
	}

	t.Log(s.On(1, "system", "df"))
	t.Log(s.On(1, "system", "prune", "--all", "--force"))
	var history []int
	for number := range strings.FieldsSeq(s.On(1, "stack", "history", "--format", "{{.Number}}", "shop")) {
		deploy, err := strconv.Atoi(number)
		check(t, err)
		history = append(history, deploy)
	}
	if want := min(*deploys, 10); len(history) != want {
		t.Fatalf("the history has %v, want %d deploys", history, want)
	}
	slices.Sort(history) // each rollback pushes the oldest deploy out
	for _, deploy := range history {
		s.On(deploy%len(s.Nodes)+1, "stack", "rollback", "--force", "--quiet", "shop", strconv.Itoa(deploy))
		s.serves(deploy)
	}
}

func (s *soak) path(name string) string { return filepath.Join(s.dir, name) }

func (s *soak) write(name string, data []byte) { check(s.t, os.WriteFile(s.path(name), data, 0o644)) }

// preview has a deployer deploy the project as a preview, and remove it with its volume. Two names take turns.
func (s *soak) preview(deploy int) {
	s.t.Helper()
	name := fmt.Sprint("preview-", deploy/previewEvery%2)
	asDeployer := fmt.Sprintf("ip netns exec %s-0 %s -H %s ", s.Tag, s.Binary, s.path("access"))
	shell(s.t, s.dir, asDeployer+"deploy --build --wait --compose-file preview.yaml "+name)
	lab.Eventually(s.t, patience, "the preview serves its code", func() error {
		page, err := s.Fetch("http://" + lab.MachineAddr(1) + ":8081/")
		if err == nil && page != pageOf(deploy) {
			return fmt.Errorf("it serves %q", page)
		}
		return err
	})
	shell(s.t, s.dir, asDeployer+"stack rm --volumes --force "+name)
	lab.Eventually(s.t, patience, "its volume is gone", func() error {
		if left := s.On(1, "volume", "ls", "--quiet"); strings.Contains(left, name) {
			return fmt.Errorf("the nodes have %s", left)
		}
		return nil
	})
}

func pageOf(deploy int) string { return fmt.Sprint("deploy ", deploy) }

func (s *soak) deploy(deploy, via int) {
	payload := make([]byte, soakLayer)
	_, _ = rand.Read(payload)
	s.write("payload", payload)
	s.write("index.html", []byte(pageOf(deploy)))
	s.On(via, "deploy", "--build", "--wait", "--compose-file", s.path("compose.yaml"), "shop")
	s.serves(deploy)
}

func (s *soak) serves(deploy int) {
	s.t.Helper()
	for _, n := range s.Nodes {
		lab.Eventually(s.t, patience, fmt.Sprintf("node%d serves deploy %d", n.Number, deploy), func() error {
			page, err := s.Fetch("http://" + lab.MachineAddr(n.Number) + ":8080/")
			if err == nil && page != pageOf(deploy) {
				return fmt.Errorf("it serves %q", page)
			}
			return err
		})
	}
}

func (s *soak) checkDisks(deploy, via int) {
	s.t.Helper()
	var report []string
	for _, n := range s.Nodes {
		var u api.DiskUsage
		lab.Eventually(s.t, patience, "the node measures its disk", func() error {
			out, err := lab.Command(s.Binary, nil, "-H", s.Nodes[via-1].Host, "system", "df", "--format",
				"{{json .Bytes}}", fmt.Sprint("node", n.Number))
			if err != nil || json.Unmarshal([]byte(out), &u) != nil {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
		free := u.Disks[0].Free
		report = append(report, fmt.Sprintf("%d/%d/%d", u.Images>>20, u.BuildCache>>20, free>>20))
		if free < soakSpare {
			s.t.Fatalf("after deploy %d, node%d has too little space for a build: %+v", deploy, n.Number, u)
		}
	}
	s.t.Logf("deploy %d: MiB of images/cache/free: %s", deploy, strings.Join(report, " "))
}

// disturb pauses or restarts a manager after some deploys.
func (s *soak) disturb(deploy, node int) {
	other := node%len(s.Nodes) + 1
	leads := func() error {
		_, err := lab.Command(s.Binary, nil, "-H", s.Nodes[other-1].Host, "swarm", "update", "--task-history-limit=2")
		return err
	}
	switch deploy % 4 {
	case 0:
		s.Kill(node)
		s.Start(node)
	case 2:
		s.Signal(node, syscall.SIGSTOP)
		defer s.Signal(node, syscall.SIGCONT)
		lab.Eventually(s.t, patience, "the others go on", leads)
		s.Signal(node, syscall.SIGCONT)
	default:
		return
	}
	for _, n := range s.Nodes {
		lab.Eventually(s.t, patience, "all managers are back", func() error {
			out, err := lab.Command(s.Binary, nil, "-H", n.Host, "node", "ls", "--format",
				"{{.Status}} {{.ManagerStatus}}")
			if err != nil || strings.Count(out, "Ready") != len(s.Nodes) || strings.Contains(out, "Unreachable") {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
	}
}
