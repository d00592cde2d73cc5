package power

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// swarm is a manager, a worker and a laptop, with the writes that they have acknowledged.
type swarm struct {
	*lab.Hosts
	t *testing.T

	mu sync.Mutex
	// recording is false from a cut until the boot.
	recording bool
	counts    [2]int // of each node's ledger
	configs   []string
}

func newSwarm(t *testing.T) *swarm {
	s := &swarm{Hosts: lab.NewHosts(t, 2), t: t, recording: true}
	for _, h := range s.Servers {
		h.UseDrive(t, fileSystem())
	}
	t.Cleanup(s.showLogs)
	ledger := filepath.Join(s.Laptop.Home, "ledger")
	out, err := lab.Command("go", []string{"CGO_ENABLED=0"},
		"build", "-ldflags=-s -w", "-o", ledger, "./integration/power/testdata/ledger")
	if err != nil {
		t.Fatalf("build the ledger: %v\n%s", err, out)
	}
	s.Laptop.Must(t, `tar -cf ledger.tar ledger
mkdir bin; ln -s ../dist/$(cd dist; echo meshswarm-*) bin/meshswarm; export PATH=$HOME/bin:$PATH
cat >compose.yaml <<END
`+stack+"END")
	return s
}

func (s *swarm) showLogs() {
	if !s.t.Failed() {
		return
	}
	for _, h := range s.Servers {
		log, _ := h.Run("tail -c 8000 .local/share/meshswarm/log | tr -d '\\0'") // there may be none
		s.t.Logf("the log of %s:\n%s", h.Name, log)
	}
}

// run runs a script on a host. When ctx ends, all its processes are killed.
func run(ctx context.Context, h *lab.Host, script string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	cmd := h.Command(ctx, script)
	cmd.Cancel = func() error {
		// nsenter has to stay, and wait for its child: otherwise that child would keep the host from ending.
		for _, child := range lab.Children(cmd.Process.Pid) {
			killTree(child)
		}
		return nil
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func killTree(pid int) {
	children := lab.Children(pid)
	_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	for _, child := range children {
		killTree(child)
	}
}

func (s *swarm) setRecording(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recording = on
}

// record notes an acknowledged write, unless the power has been cut.
func (s *swarm) record(note func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recording {
		note()
	}
}

// ask sends a request to the ledger on a node, and returns its count.
func (s *swarm) ask(node int, path string) (int, error) {
	body, err := s.Fetch(fmt.Sprintf("http://%s:%d%s", s.Servers[node].Addr, 8001+node, path))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(body)
}

// write writes to the volume on each node, and to the swarm's store.
func (s *swarm) write(ctx context.Context) error {
	for range 10 {
		for node := range s.Servers {
			count, err := s.ask(node, "/add")
			if err != nil {
				return err
			}
			s.record(func() { s.counts[node] = count })
		}
	}
	name := rand.Text()
	if err := run(ctx, s.Laptop, "echo text | meshswarm config create "+name+" -"); err != nil {
		return err
	}
	s.record(func() { s.configs = append(s.configs, name) })
	return nil
}

// checkBinary checks that a host has a whole binary, or none.
func (s *swarm) checkBinary(h *lab.Host) {
	s.t.Helper()
	installed, err := os.Stat(h.Path("/home/ada/.local/bin/meshswarm"))
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	whole, other := os.Stat(s.Binary)
	if err := errors.Join(err, other); err != nil {
		s.t.Fatal(err)
	}
	if installed.Size() < whole.Size() {
		s.t.Fatalf("the binary of %s has %d of %d bytes", h.Name, installed.Size(), whole.Size())
	}
}

// awaitClean waits until `status` shows a number of nodes, and neither an error nor a warning. It may still note that
// tasks were replaced.
func (s *swarm) awaitClean(nodes int) {
	s.t.Helper()
	lab.Eventually(s.t, 2*time.Minute, "a clean status", func() error {
		out, err := s.Laptop.Run("meshswarm status --format json")
		var status struct {
			Problems []health.Problem
			Nodes    []json.RawMessage
		}
		if err != nil || json.Unmarshal([]byte(out), &status) != nil {
			return fmt.Errorf("%w: %s", lab.ErrOr(err), out)
		}
		problems := slices.DeleteFunc(status.Problems, func(p health.Problem) bool { return p.Severity == health.Info })
		if len(problems) > 0 || len(status.Nodes) != nodes {
			return fmt.Errorf("%d nodes, with the problems %+v", len(status.Nodes), problems)
		}
		return nil
	})
}

// checkServices checks that the ledgers answer, that the swarm is clean, and that it has every acknowledged write.
func (s *swarm) checkServices() {
	s.t.Helper()
	for node, h := range s.Servers {
		var count int
		lab.Eventually(s.t, 2*time.Minute, "the ledger on "+h.Name, func() (err error) {
			count, err = s.ask(node, "/")
			return err
		})
		if count < s.counts[node] {
			s.t.Errorf("the ledger on %s has %d of %d acknowledged writes", h.Name, count, s.counts[node])
		}
	}
	s.awaitClean(len(s.Servers))
	lab.Eventually(s.t, time.Minute, "the logs of the services", func() error {
		return run(s.t.Context(), s.Laptop, "for i in 1 2; do meshswarm service logs books_ledger$i; done")
	})
	configs := strings.Fields(s.Laptop.Must(s.t, "meshswarm config ls --format '{{.Name}}'"))
	for _, name := range s.configs {
		if !slices.Contains(configs, name) {
			s.t.Errorf("the acknowledged config %s is missing", name)
		}
	}
}
