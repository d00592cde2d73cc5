package replication

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

var inGVisor = flag.Bool("gvisor", false, "run the service in gVisor on all nodes")

const (
	nodes = 3
	port  = 8080
	// patience is for a machine that is busy with other tests.
	patience = 3 * time.Minute
)

// swarm is three managers with the service ledger. The first has Docker, the others the built-in engine.
type swarm struct {
	*lab.Machines
	t      testing.TB
	docker string
	// ledger is the path of the service's binary; data and files are the names of its volumes.
	ledger, data, files string
	// numbers has the number of each node, by ID.
	numbers map[string]int
}

// newSwarm returns when the service with three stores runs on the first node. scale and rate are those of its pgbench.
// It has two volumes, so it gets no WAL by default.
func newSwarm(t testing.TB, scale, rate int) *swarm {
	s := prepareSwarm(t)
	s.start(images.Databases, "--mount", "target=/data,source="+s.data, "--mount", "target=/files,source="+s.files,
		images.Databases, "/ledger", "serve", fmt.Sprint(scale), fmt.Sprint(rate))
	s.awaitCheck(1)
	return s
}

// prepareSwarm returns machines on which no node runs yet.
func prepareSwarm(t testing.TB) *swarm {
	m := lab.NewMachines(t, nodes)
	m.Engine = lab.DockerHost(t) // for the first node: volumes move between Docker and built-in engines
	s := &swarm{Machines: m, t: t, docker: m.Engine, data: m.Tag + "-data", files: m.Tag + "-files",
		ledger: buildLedger(t), numbers: map[string]int{}}
	for _, n := range m.Nodes {
		n.Builtin = n.Number > 1 || *inGVisor
	}
	t.Cleanup(s.removeFromDocker)
	return s
}

func buildLedger(t testing.TB) (path string) {
	skiptest.Program(t, "go", "golang")
	path = filepath.Join(t.TempDir(), "ledger")
	out, err := lab.Command("go", []string{"CGO_ENABLED=0"}, "build", "-o", path, "./integration/replication/ledger")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return path
}

// start starts the nodes with an image of Docker's, and creates the service on the first. service is the end of the
// arguments of `service create`.
func (s *swarm) start(image string, service ...string) {
	s.Swarm(nodes)
	archive := filepath.Join(s.t.TempDir(), "image.tar")
	s.must(lab.Command("docker", nil, "-H", s.docker, "save", "--output", archive, image))
	for _, n := range s.Nodes {
		s.numbers[s.On(n.Number, "node", "inspect", "--format", "{{.ID}}", "self")] = n.Number
		if n.Builtin {
			s.On(n.Number, "image", "load", "--input", archive)
		}
	}
	s.On(1, "volume", "create", "--node", "node1", s.data)
	args := []string{"service", "create", "--detach", "--name", "ledger", "--publish", fmt.Sprint(port, ":", port),
		"--env", "NODE={{.Node.Hostname}}", "--mount", "type=bind,readonly,target=/ledger,source=" + s.ledger}
	if *inGVisor {
		args = append(args, "--label", "meshswarm.runtime=gvisor")
	}
	s.On(1, append(args, service...)...)
	s.t.Cleanup(s.describeFailure)
}

func (s *swarm) must(out string, err error) string {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

func (s *swarm) try(i int, args ...string) (string, error) {
	return lab.Command(s.Binary, nil, append([]string{"-H", s.Nodes[i-1].Host}, args...)...)
}

// label sets labels of the service; each begins with meshswarm.volumes.
func (s *swarm) label(labels ...string) {
	args := []string{"service", "update", "--detach", "ledger"}
	for _, l := range labels {
		args = append(args, "--label-add", "meshswarm.volumes."+l)
	}
	lab.Eventually(s.t, patience, "the labels are set", func() error { // a node may just be returning
		if out, err := s.try(1, args...); err != nil {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	})
}

// set returns the service's volume set, as node i knows it.
func (s *swarm) set(i int) (state.VolumeSet, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	return api.New(s.Nodes[i-1].API).VolumeSet(ctx, s.data)
}

// awaitCheck waits until the service answers through node i, and fails the test if it finds damage.
func (s *swarm) awaitCheck(i int) {
	s.t.Helper()
	lab.Eventually(s.t, patience, "the service checks its stores", func() error {
		text, err := s.FetchFrom(i, fmt.Sprintf("http://127.0.0.1:%d/check", port))
		if text != "" {
			s.t.Fatal(text)
		}
		return err
	})
}

// awaitCopies waits until nothing is under way, and each keeper has a snapshot that was taken after a time.
func (s *swarm) awaitCopies(after time.Time) (set state.VolumeSet) {
	s.t.Helper()
	lab.Eventually(s.t, patience, "each keeper has a new copy", func() (err error) {
		if set, err = s.set(1); err != nil {
			return err
		}
		if set.Change != nil || set.Arriving || len(set.Former) > 0 || set.Status.Fenced ||
			len(set.Keepers) != set.Policy.Copies || len(set.Obeyed.Keepers) != len(set.Keepers) {
			return fmt.Errorf("%+v, change %+v", set, set.Change)
		}
		for _, id := range set.Keepers {
			if c := set.Copy(id); !c.Taken.After(after) {
				return fmt.Errorf("node%d has %+v; the holder reports %+v", s.numbers[id], c, set.Status)
			}
		}
		return nil
	})
	return set
}

// unpack makes a directory of the tar archive that write produces.
func unpack(dir string, write func(io.Writer) error) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var complaints strings.Builder
	tar := exec.Command("tar", "--extract", "--same-permissions", "--numeric-owner", "--directory", dir)
	tar.Stderr = &complaints
	in, err := tar.StdinPipe()
	if err != nil {
		return err
	}
	if err := tar.Start(); err != nil {
		return err
	}
	if err := errors.Join(write(in), in.Close(), tar.Wait()); err != nil {
		return fmt.Errorf("%w %s", err, &complaints)
	}
	return nil
}

// unpackSnapshot writes a snapshot's volumes to data and files in dir. It reads the last of its nodes, so a keeper's
// copy if there is one.
func (s *swarm) unpackSnapshot(dir string, snap api.Snapshot) (err error) {
	for to, volume := range map[string]string{"data": s.data, "files": s.files} {
		err = errors.Join(err, unpack(filepath.Join(dir, to), func(w io.Writer) error {
			tar := snapshot.NewTarWriter(w, dir)
			defer tar.Close()
			node := snap.Nodes[len(snap.Nodes)-1]
			return api.New(s.Nodes[0].API).ReadSnapshot(s.t.Context(), volume, snap.ID, node, volume, tar)
		}))
	}
	return err
}

// recover starts the databases on data and files in dir, outside the swarm, and returns their counter. It removes dir.
func (s *swarm) recover(what, dir string) uint64 {
	s.t.Helper()
	defer os.RemoveAll(dir)
	out, err := lab.Command("docker", nil, "-H", s.docker, "run", "--rm", "--network=none", "-v", s.ledger+":/ledger",
		"-v", dir+"/data:/data", "-v", dir+"/files:/files", images.Databases, "/ledger", "check")
	found := regexp.MustCompile(`(?m)^counter (\d+)$`).FindStringSubmatch(out)
	if err != nil || found == nil {
		s.t.Fatalf("%s does not recover: %v\n%s", what, err, out)
	}
	counter, _ := strconv.ParseUint(found[1], 10, 64) // they are digits
	return counter
}

func (s *swarm) describeFailure() {
	if !s.t.Failed() {
		return
	}
	for _, args := range [][]string{
		{"status"}, {"volume", "ls"}, {"service", "ps", "--no-trunc", "ledger"},
		{"service", "logs", "--tail", "15", "ledger"},
	} {
		out, _ := s.try(1, args...)
		s.t.Logf("%s:\n%s", args, out)
	}
}

// removeFromDocker removes the volumes, which outlive the first node.
func (s *swarm) removeFromDocker() {
	lab.CheckStatus(s.t)
	s.Kill(1)
	docker := func(args ...string) []string {
		out, _ := lab.Command("docker", nil, append([]string{"-H", s.docker}, args...)...)
		return strings.Fields(out)
	}
	for _, name := range docker("volume", "ls", "--quiet", "--filter", "name="+s.Tag+"-") {
		docker(append([]string{"rm", "--force"}, docker("ps", "--all", "--quiet", "--filter", "volume="+name)...)...)
		docker("volume", "rm", name)
	}
}
