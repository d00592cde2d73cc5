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

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
	"github.com/meshswarm/meshswarm/internal/ownapi"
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
    ports: ["8080:8080"]
    stop_grace_period: 1s
    deploy:
      mode: global
      update_config: {parallelism: 0, monitor: 1s}
`
)

// soak is three managers with small disks, and a project.
type soak struct {
	*lab.Machines
	t   *testing.T
	dir string
}

// TestSoak deploys a changed image again and again, through each manager in turn, while managers pause and restart.
// Each deploy serves its own code, the disks keep room with no command by hand, and even after `system prune --all`
// each deploy in the history can be rolled back to.
func TestSoak(t *testing.T) {
	skiptest.NotInCI(t)
	s := &soak{Machines: lab.NewMachinesWithEngines(t, 3), t: t, dir: t.TempDir()}
	for _, n := range s.Nodes {
		s.OwnDisk(n.Number, soakDisk)
	}
	s.Swarm(len(s.Nodes))
	for _, n := range s.Nodes {
		(&builder{engine: n.API}).load(t, images.Shell)
	}
	s.write("Dockerfile", []byte(soakDockerfile))
	s.write("compose.yaml", []byte(soakCompose))

	for deploy := 1; deploy <= *deploys; deploy++ {
		via := deploy%len(s.Nodes) + 1
		s.deploy(deploy, via)
		s.checkDisks(deploy, via)
		s.disturb(deploy, via)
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

func (s *soak) write(name string, data []byte) {
	check(s.t, os.WriteFile(filepath.Join(s.dir, name), data, 0o644))
}

func pageOf(deploy int) string { return fmt.Sprint("deploy ", deploy) }

func (s *soak) deploy(deploy, via int) {
	payload := make([]byte, soakLayer)
	_, _ = rand.Read(payload)
	s.write("payload", payload)
	s.write("index.html", []byte(pageOf(deploy)))
	s.On(via, "deploy", "--build", "--wait", "--compose-file", filepath.Join(s.dir, "compose.yaml"), "shop")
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
		var u ownapi.DiskUsage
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
