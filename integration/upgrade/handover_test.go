package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// envNext names a meshswarm of this checkout with the version nextVersion. Without it, the test builds one.
const (
	envNext     = "MESHSWARM_TEST_NEXT"
	nextVersion = "99.0.0"
)

// The published ports of TestHandover.
const (
	handoverWeb  = 8321
	handoverEcho = 8322
	// These are in host mode, and so use kernel sockets where the task allows them.
	handoverHostWeb  = 8323
	handoverHostEcho = 8324
)

// handover is a swarm whose nodes run an installed copy of a program.
type handover struct {
	*lab.Lab
	// installed has version at first, and is upgraded to next.
	installed, next, version string
	// flags is a directory that the tasks have, too. Files in it end their clients.
	flags string
	// rate is the number of requests per second.
	rate int
	// pause is the time between two steps on a kept connection.
	pause time.Duration
	// first runs under the load, before the upgrade. It may be nil.
	first func()
}

// TestHandoverFromRelease upgrades a swarm of the last release to this program, with its own `meshswarm upgrade`. One
// node goes first, and back again, as it can until the last node is upgraded.
//
//test:tags alone
func TestHandoverFromRelease(t *testing.T) {
	released := releases.Last(t)
	h := newHandover(t, released, lab.Binary(t))
	h.Binary = h.installed
	h.first = func() {
		t.Log(h.On(t, 1, "upgrade", "--timeout", "2m", "--to", h.next, "node2"))
		t.Log(h.On(t, 1, "upgrade", "--timeout", "2m", "--to", released, "node2"))
		h.allRun(t, h.version)
	}
	h.upgradeUnderLoad(t, func() {})
}

// TestHandover upgrades a swarm of this program to a later one. Unless -short is set, the connections then also outlive
// an upgrade of three locked managers, in which a site gets the full rate, and one that fails and is taken back.
//
//test:tags alone basic
func TestHandover(t *testing.T) {
	skiptest.NotInCI(t)
	next := os.Getenv(envNext)
	if next == "" {
		skiptest.Long(t)
		next = filepath.Join(t.TempDir(), "next")
		out, err := lab.Command("go", []string{"CGO_ENABLED=0"}, "build", "-trimpath",
			"-ldflags", "-s -w -X main.version="+nextVersion, "-o", next, "./cmd/meshswarm")
		if err != nil {
			t.Fatalf("build another version: %v %s", err, out)
		}
	}
	h := newHandover(t, lab.Binary(t), next)
	h.upgradeUnderLoad(t, func() {
		if testing.Short() {
			return
		}
		h.On(t, 1, "node", "promote", "node2", "node3")
		h.On(t, 1, "swarm", "update", "--autolock=true")
		h.awaitManagers(t)
		stopSite := h.LoadSite(t, h.rate, handoverSite, "/") // the other load has needed the processors until now
		t.Log(h.On(t, 2, "upgrade", "--to", h.Binary))
		h.allRun(t, h.version)
		noneFailed(t, stopSite())
		h.failOnSecondNode(t)
	})
}

// upgradeUnderLoad is the promise about upgrades: while `meshswarm upgrade` replaces the program of all nodes, no
// request fails, no connection ends, no task moves, and no node counts as down. All but the first also holds during
// then.
func (h *handover) upgradeUnderLoad(t *testing.T, then func()) {
	h.On(t, 1, "network", "create", "app")
	h.Deploy(t, lab.Unwatched, "--name", "web", "--replicas", "2", "--network", "app",
		"--publish", fmt.Sprint(handoverWeb, ":8080"), "--publish", fmt.Sprint(handoverEcho, ":7000"),
		"--publish", fmt.Sprint(handoverEcho, ":7000/udp"), images.Probe)
	h.Deploy(t, lab.Unwatched, "--name", "near", "--constraint", "node.hostname==node1",
		"--publish", fmt.Sprint("mode=host,target=8080,published=", handoverHostWeb),
		"--publish", fmt.Sprint("mode=host,target=7000,published=", handoverHostEcho), images.Probe)
	lab.AnswerOf(t, fmt.Sprintf("http://%s:%d/", lab.Addr(1), handoverHostWeb))
	for i := 1; i <= h.Nodes; i++ {
		lab.AnswerOf(t, fmt.Sprintf("http://%s:%d/", lab.Addr(i), handoverWeb))
	}
	// Scaled after they have connected, so that a backend which is chosen again may be another.
	held := h.client(t, "hold", "global", "hold", "web:7000", "/flags/hold")
	lab.Eventually(t, time.Minute, "connections through the VIP", func() error {
		if out := h.On(t, 1, "logs", "--raw", "hold"); strings.Count(out, "holding") < h.Nodes {
			return errors.New(out)
		}
		return nil
	})
	h.On(t, 1, "scale", "web=3")
	stopSite := h.loadSite(t)
	connections := h.keepConnections(t)
	stopLoad := h.load(t)
	silent := h.watchNotifications(t)
	before := h.unchanged(t)

	if h.first != nil {
		h.first()
	}
	t.Log(h.On(t, 1, "upgrade", "--timeout", "2m", "--to", h.next)) // the load leaves little time for it
	h.allRun(t, h.versionOf(t, h.next))
	if !sameBytes(t, h.installed, h.next) {
		t.Error("the new program is not installed")
	}
	noneFailed(t, stopSite())
	noneFailed(t, stopLoad())
	silent()
	then()
	if now := h.unchanged(t); now != before {
		t.Errorf("before the upgrades:\n%s\nafter them:\n%s", before, now)
	}
	connections()
	if out := held(); strings.Count(out, "held") != h.Nodes {
		t.Errorf("connections through the VIP:\n%s", out)
	}
	h.Deploy(t, lab.Unwatched, "--name", "later", "--mode", "global", "--network", "app", images.Probe)
	lab.Eventually(t, time.Minute, "the end of the old agents", func() error {
		for _, pid := range h.Parents(t) {
			if all := lab.Children(pid); len(all) != 1 {
				return fmt.Errorf("process %d has the children %v", pid, all)
			}
		}
		return nil
	})
	for i := 1; i <= h.Nodes; i++ {
		if log := h.On(t, i, "node", "logs", "self"); strings.Contains(log, "node is down") {
			t.Errorf("node%d has taken a node for down", i)
		}
	}
	left, _ := filepath.Glob(filepath.Join(h.Dir, "*", "data", "programs"))
	beside, _ := filepath.Glob(filepath.Join(filepath.Dir(h.installed), ".*"))
	if len(left)+len(beside) > 0 {
		t.Errorf("left behind: %v %v", left, beside)
	}
}

func newHandover(t *testing.T, first, next string) *handover {
	t.Helper()
	h := &handover{installed: lab.InstallCopy(t, first), next: next, flags: t.TempDir()}
	if engine := lab.EngineHost(t); lab.UsesBuiltin(t, engine) {
		h.Lab = lab.NewOf(t, h.installed, "", 3, 1)
		h.LoadArchive(t, engine, images.Probe)
		h.rate = 40 // with gVisor, a hundred a second can take two processors
		h.pause = 500 * time.Millisecond
	} else {
		h.Lab = lab.NewOf(t, h.installed, engine, 3, 1)
		h.rate = lab.Offered()
		h.pause = 50 * time.Millisecond
	}
	h.version = strings.TrimSpace(h.On(t, 1, "version", "--format", "{{.Node}}"))
	return h
}

func (h *handover) versionOf(t *testing.T, program string) string {
	t.Helper()
	out, err := lab.Command(program, nil, "-H", h.Socket(1), "version", "--format", "{{.Version}}")
	out = strings.TrimSpace(out)
	if err != nil || out == h.version {
		t.Fatalf("the version of %s: %q, %v; want another one than %s", program, out, err, h.version)
	}
	return out
}

func sameBytes(t *testing.T, a, b string) bool {
	t.Helper()
	x, errA := os.ReadFile(a)
	y, errB := os.ReadFile(b)
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	return slices.Equal(x, y)
}

func (h *handover) allRun(t *testing.T, version string) {
	t.Helper()
	for i := 1; i <= h.Nodes; i++ {
		if got := strings.TrimSpace(h.On(t, i, "version", "--format", "{{.Node}}")); got != version {
			t.Fatalf("node%d runs %s, not %s", i, got, version)
		}
	}
}

func (h *handover) awaitManagers(t *testing.T) {
	t.Helper()
	lab.Eventually(t, time.Minute, "three managers", func() error {
		for i := 1; i <= h.Nodes; i++ {
			out, err := h.Run("-H", h.Socket(i), "node", "ls")
			if err != nil || strings.Count(out, "Reachable") != h.Nodes-1 {
				return fmt.Errorf("%v: %s", err, out)
			}
		}
		return nil
	})
}

// unchanged describes what an upgrade leaves as it is: the nodes' processes and sockets, and the tasks.
func (h *handover) unchanged(t *testing.T) string {
	t.Helper()
	text := fmt.Sprintln("processes", h.Parents(t))
	for i := 1; i <= h.Nodes; i++ {
		info, err := os.Stat(strings.TrimPrefix(h.Socket(i), "unix://"))
		if err != nil {
			t.Fatal(err)
		}
		text += fmt.Sprintln("socket", info.Sys().(*syscall.Stat_t).Ino, info.ModTime())
	}
	const task = "{{.ID}} {{.Node}} {{.DesiredState}} {{.Error}}"
	return text + h.On(t, 1, "service", "ps", "--format", task, "web", "hold", "near")
}

// failOnSecondNode kills the new agent of the second node of an upgrade, after it has taken over. Both nodes go back.
func (h *handover) failOnSecondNode(t *testing.T) {
	t.Helper()
	var victim int
	if _, err := fmt.Sscanf(strings.Split(h.On(t, 1, "upgrade", "--dry-run", "--to", h.next), "\n")[2], "node%d",
		&victim); err != nil {
		t.Fatal(err)
	}
	parent := h.Parents(t)[victim-1]
	old := lab.Children(parent)
	node, err := client.NewClientWithOpts(client.WithHost(h.Socket(victim)), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	var out string
	done := make(chan error, 1)
	go func() {
		var err error
		out, err = h.Run("-H", h.Socket(1), "upgrade", "--to", h.next)
		done <- err
	}()
	lab.Eventually(t, 2*time.Minute, "a new agent on trial", func() error {
		now := slices.DeleteFunc(lab.Children(parent), func(pid int) bool { return slices.Contains(old, pid) })
		v, err := node.ServerVersion(t.Context())
		if err != nil || len(now) != 1 || !strings.Contains(fmt.Sprint(v.Components), nextVersion) {
			return fmt.Errorf("new children %v, version %v, %v", now, v.Components, err)
		}
		if info, err := node.Info(t.Context()); err != nil || info.Swarm.LocalNodeState != swarm.LocalNodeStateActive {
			return fmt.Errorf("the node is %s: %v", info.Swarm.LocalNodeState, err)
		}
		return syscall.Kill(now[0], syscall.SIGKILL)
	})
	if err := <-done; err == nil || !strings.Contains(out, "was ended by a signal") ||
		!strings.Contains(out, "is back at") || !strings.Contains(out, "was rolled back") {
		t.Errorf("an upgrade that fails: %v\n%s", err, out)
	}
	t.Log(out)
	h.allRun(t, h.version)
	if !sameBytes(t, h.installed, h.Binary) {
		t.Error("the old program is not installed again")
	}
}
