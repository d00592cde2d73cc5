package integration

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/load"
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
)

// handover is a swarm whose nodes run an installed copy of the program under test.
type handover struct {
	*lab
	installed, next, version string
	// flags is a folder that the tasks have, too. Files in it end their clients.
	flags string
	// rate is the number of requests per second.
	rate int
	// pause is the time between two steps on a kept connection.
	pause time.Duration
}

// TestHandover is the promise about upgrades: while `meshswarm upgrade` replaces the program of all nodes, no request
// fails, no connection ends, no task moves, and no node counts as down. That is with one manager. Unless -short is
// set, the connections then also outlive an upgrade of three locked managers, and one that fails and is taken back.
// With -short it runs only on an installed release (scripts/test-dist.sh), which names the next version.
func TestHandover(t *testing.T) {
	if os.Getenv(envNext) == "" {
		long(t)
	}
	h := newHandover(t)
	h.on(t, 1, "network", "create", "app")
	h.deploy(t, unwatched, "--name", "web", "--replicas", "2", "--network", "app",
		"--publish", fmt.Sprint(handoverWeb, ":8080"), "--publish", fmt.Sprint(handoverEcho, ":7000"),
		"--publish", fmt.Sprint(handoverEcho, ":7000/udp"), imageProbe)
	for i := 1; i <= h.nodes; i++ {
		answerOf(t, fmt.Sprintf("http://%s:%d/", addrOf(i), handoverWeb))
	}
	// Scaled after they have connected, so that a backend which is chosen again may be another.
	held := h.client(t, "hold", "global", "hold", "web:7000", "/flags/hold")
	eventually(t, time.Minute, "connections through the VIP", func() error {
		if out := h.on(t, 1, "logs", "--raw", "hold"); strings.Count(out, "holding") < h.nodes {
			return errors.New(out)
		}
		return nil
	})
	h.on(t, 1, "scale", "web=3")
	connections := h.keepConnections(t)
	stopLoad := h.load(t)
	before := h.unchanged(t)

	t.Log(h.on(t, 1, "upgrade", "--timeout", "2m", "--to", h.next)) // the load leaves little time for it
	h.allRun(t, nextVersion)
	if !sameBytes(t, h.installed, h.next) {
		t.Error("the new program is not installed")
	}
	r := stopLoad()
	t.Log(r)
	if r.Failed > 0 {
		t.Errorf("%d of %d requests failed:\n%s", r.Failed, r.Sent, strings.Join(r.Errors, "\n"))
	}
	if !testing.Short() {
		h.on(t, 1, "node", "promote", "node2", "node3")
		h.on(t, 1, "swarm", "update", "--autolock=true")
		h.awaitManagers(t)
		t.Log(h.on(t, 2, "upgrade", "--to", h.bin))
		h.allRun(t, h.version)
		h.failOnSecondNode(t)
	}
	if now := h.unchanged(t); now != before {
		t.Errorf("before the upgrades:\n%s\nafter them:\n%s", before, now)
	}
	connections()
	if out := held(); strings.Count(out, "held") != h.nodes {
		t.Errorf("connections through the VIP:\n%s", out)
	}
	h.deploy(t, unwatched, "--name", "later", "--mode", "global", "--network", "app", imageProbe)
	eventually(t, time.Minute, "the end of the old agents", func() error {
		for _, pid := range h.parents(t) {
			if all := children(pid); len(all) != 1 {
				return fmt.Errorf("process %d has the children %v", pid, all)
			}
		}
		return nil
	})
	for i := 1; i <= h.nodes; i++ {
		if log := h.on(t, i, "node", "logs", "self"); strings.Contains(log, "node is down") {
			t.Errorf("node%d has taken a node for down", i)
		}
	}
	left, _ := filepath.Glob(filepath.Join(h.dir, "*", "data", "programs"))
	beside, _ := filepath.Glob(filepath.Join(filepath.Dir(h.installed), ".*"))
	if len(left)+len(beside) > 0 {
		t.Errorf("left behind: %v %v", left, beside)
	}
}

// installCopy returns a copy of the program under test, for upgrades to replace.
func installCopy(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "meshswarm")
	if out, err := runCommand("install", nil, binary(t), path); err != nil {
		t.Fatalf("copy the program: %v %s", err, out)
	}
	return path
}

func newHandover(t *testing.T) *handover {
	t.Helper()
	h := &handover{installed: installCopy(t), next: os.Getenv(envNext), flags: t.TempDir()}
	if h.next == "" {
		h.next = filepath.Join(t.TempDir(), "next")
		out, err := runCommand("go", []string{"CGO_ENABLED=0"}, "build", "-trimpath",
			"-ldflags", "-s -w -X main.version="+nextVersion, "-o", h.next, "../cmd/meshswarm")
		if err != nil {
			t.Fatalf("build another version: %v %s", err, out)
		}
	}
	if engine := engineHost(t); usesBuiltin(t, engine) {
		h.lab = newLabOf(t, h.installed, "", 3, 1)
		h.loadArchive(t, engine, imageProbe)
		h.rate = offered / 25 // with gVisor, a hundred a second can take two processors
		h.pause = 500 * time.Millisecond
	} else {
		h.lab = newLabOf(t, h.installed, engine, 3, 1)
		h.rate = offered
		h.pause = 50 * time.Millisecond
	}
	h.version = strings.TrimSpace(h.on(t, 1, "version", "--format", "{{.Node}}"))
	return h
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
	for i := 1; i <= h.nodes; i++ {
		if got := strings.TrimSpace(h.on(t, i, "version", "--format", "{{.Node}}")); got != version {
			t.Fatalf("node%d runs %s, not %s", i, got, version)
		}
	}
}

func (h *handover) awaitManagers(t *testing.T) {
	t.Helper()
	eventually(t, time.Minute, "three managers", func() error {
		for i := 1; i <= h.nodes; i++ {
			out, err := h.run("-H", h.socket(i), "node", "ls")
			if err != nil || strings.Count(out, "Reachable") != h.nodes-1 {
				return fmt.Errorf("%v: %s", err, out)
			}
		}
		return nil
	})
}

// unchanged describes what an upgrade leaves as it is: the nodes' processes and sockets, and the tasks.
func (h *handover) unchanged(t *testing.T) string {
	t.Helper()
	text := fmt.Sprintln("processes", h.parents(t))
	for i := 1; i <= h.nodes; i++ {
		info, err := os.Stat(strings.TrimPrefix(h.socket(i), "unix://"))
		if err != nil {
			t.Fatal(err)
		}
		text += fmt.Sprintln("socket", info.Sys().(*syscall.Stat_t).Ino, info.ModTime())
	}
	const task = "{{.ID}} {{.Node}} {{.DesiredState}} {{.Error}}"
	return text + h.on(t, 1, "service", "ps", "--format", task, "web", "hold")
}

// client runs the probe in tasks. stop creates the file /flags/NAME, and returns their output when they have ended.
func (h *handover) client(t *testing.T, name, mode string, args ...string) (stop func() string) {
	t.Helper()
	h.deploy(t, slices.Concat([]string{unwatched, "--name", name, "--mode", mode, "--network", "app",
		"--restart-condition", "none", "--env", "UNTIL=/flags/" + name, "--env", "TIMEOUT=30s",
		"--mount", "type=bind,target=/flags,source=" + h.flags, "--entrypoint", "/probe", imageProbe}, args)...)
	return func() string {
		t.Helper()
		if err := os.WriteFile(filepath.Join(h.flags, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		eventually(t, time.Minute, "the end of "+name, func() error {
			out := h.on(t, 1, "service", "ps", "--format", "{{.CurrentState}}", name)
			if strings.Contains(out, "Running") {
				return errors.New(out)
			}
			return nil
		})
		return h.on(t, 1, "logs", "--raw", name)
	}
}

// load offers half of the requests through the VIP, from a task on each node, and half through the published ports.
// Each node's socket gets some, too.
func (h *handover) load(t *testing.T) (stop func() load.Report) {
	t.Helper()
	inside := h.client(t, "load", "global", "load", fmt.Sprint(h.rate/2/h.nodes+1), "256", "new", "http://web:8080/")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	var ports []string
	for i := 1; i <= h.nodes; i++ {
		ports = append(ports, fmt.Sprintf("http://%s:%d/", addrOf(i), handoverWeb))
		wg.Go(func() { h.askSocket(ctx, t, i) })
	}
	// The probe needs less time than this program with the race detector.
	probe := filepath.Join(t.TempDir(), "probe")
	h.docker(t, 1, "cp", strings.Fields(h.docker(t, 1, "ps", "--quiet", "--filter", "name=load"))[0]+":/probe", probe)
	offer := func(rate int, connections string) load.Report {
		r := generate(ctx, t, append([]string{probe, "load", fmt.Sprint(rate), "512", connections}, ports...))
		if r.Sent == 0 {
			t.Errorf("no requests over %s connections", connections)
		}
		return r
	}
	var fresh, kept load.Report
	wg.Go(func() { fresh = offer(h.rate*4/10, "new") })
	wg.Go(func() { kept = offer(h.rate/10, "keep") })
	return func() load.Report {
		cancel()
		wg.Wait()
		all, out := fresh.Add(kept), inside()
		for reports, i := json.NewDecoder(strings.NewReader(out)), 0; i < h.nodes; i++ {
			var r load.Report
			if err := reports.Decode(&r); err != nil || r.Sent == 0 {
				t.Fatalf("the reports of the tasks: %v:\n%s", err, out)
			}
			all = all.Add(r)
		}
		return all
	}
}

// askSocket sends requests to a node's socket, each over a new connection, until ctx ends.
func (h *handover) askSocket(ctx context.Context, t *testing.T, i int) {
	every(ctx, t, 50*time.Millisecond, fmt.Sprint("the socket of node", i), func() error {
		c, err := client.NewClientWithOpts(client.WithHost(h.socket(i)))
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = c.Ping(context.WithoutCancel(ctx))
		return err
	})
}

// every calls step at an interval, until ctx ends or it fails.
func every(ctx context.Context, t *testing.T, interval time.Duration, what string, step func() error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if err := step(); err != nil {
			t.Errorf("%s: %s: %v", time.Now().Format("15:04:05.000"), what, err)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// keepConnections keeps conversations by TCP and UDP and downloads going through the published ports until stop. Each
// node has as many of each as there are replicas, so some lead to its own task and some to other nodes.
func (h *handover) keepConnections(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	keep := func(network string, node, port int, use func(net.Conn) func() error) {
		c, err := net.Dial(network, net.JoinHostPort(addrOf(node), fmt.Sprint(port)))
		if err != nil {
			t.Fatal(err)
		}
		step := use(c)
		wg.Go(func() {
			defer c.Close()
			what := fmt.Sprint(network, " to ", c.RemoteAddr())
			timed := func() error { return errors.Join(c.SetDeadline(time.Now().Add(time.Minute)), step()) }
			every(ctx, t, h.pause, what, timed)
		})
	}
	for i := range 3 * h.nodes {
		keep("tcp", i/3+1, handoverEcho, converse)
		keep("tcp", i/3+1, handoverWeb, download)
		keep("udp", i/3+1, handoverEcho, converseByUDP)
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func converse(c net.Conn) func() error {
	answers, n := bufio.NewReader(c), 0
	return func() error {
		n++
		if _, err := fmt.Fprintln(c, n); err != nil {
			return err
		}
		got, err := answers.ReadString('\n')
		if err == nil && got != fmt.Sprintln(n) {
			err = fmt.Errorf("got %q for %d", got, n)
		}
		return err
	}
}

// download reads an answer that does not end, slowly enough to keep all buffers on its way full.
func download(c net.Conn) func() error {
	_, err := fmt.Fprintf(c, "GET /big?n=%d HTTP/1.0\r\n\r\n", 1<<50)
	return func() error {
		if err == nil {
			_, err = io.CopyN(io.Discard, c, 32<<10)
		}
		return err
	}
}

// converseByUDP checks that the same task answers, and sees the same address. Like every client of UDP, it repeats a
// datagram that gets no answer.
func converseByUDP(c net.Conn) func() error {
	first, buf := "", make([]byte, 256)
	return func() (err error) {
		for range 60 {
			var n int
			if _, err = io.WriteString(c, "hello"); err == nil {
				_ = c.SetReadDeadline(time.Now().Add(500 * time.Millisecond))
				n, err = c.Read(buf)
			}
			switch got := string(buf[:n]); {
			case errors.Is(err, os.ErrDeadlineExceeded):
				continue
			case first == "":
				first = got
			case err == nil && got != first:
				err = fmt.Errorf("the answer was %q, and is %q", first, got)
			}
			break
		}
		return err
	}
}

// failOnSecondNode kills the new agent of the second node of an upgrade, after it has taken over. Both nodes go back.
func (h *handover) failOnSecondNode(t *testing.T) {
	t.Helper()
	var victim int
	if _, err := fmt.Sscanf(strings.Split(h.on(t, 1, "upgrade", "--dry-run", "--to", h.next), "\n")[2], "node%d",
		&victim); err != nil {
		t.Fatal(err)
	}
	parent := h.parents(t)[victim-1]
	old := children(parent)
	node, err := client.NewClientWithOpts(client.WithHost(h.socket(victim)), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	var out string
	done := make(chan error, 1)
	go func() {
		var err error
		out, err = h.run("-H", h.socket(1), "upgrade", "--to", h.next)
		done <- err
	}()
	eventually(t, 2*time.Minute, "a new agent on trial", func() error {
		now := slices.DeleteFunc(children(parent), func(pid int) bool { return slices.Contains(old, pid) })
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
		!strings.Contains(out, "is back at") || !strings.Contains(out, "was taken back") {
		t.Errorf("an upgrade that fails: %v\n%s", err, out)
	}
	t.Log(out)
	h.allRun(t, h.version)
	if !sameBytes(t, h.installed, h.bin) {
		t.Error("the old program is not installed again")
	}
}
