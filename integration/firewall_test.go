package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// The machines of TestFirewalls.
const (
	openLeader = 1 + iota
	openFollower
	withoutUDP // and at first without TCP to the leader
	behindProxy
	behindBalancer
	symmetricA
	symmetricB
	coneA
	coneB
)

// firewallStack has a task on each node but the one that is killed.
const firewallStack = `services:
  probe:
    image: ` + imageProbe + `
    ports: ["8090:8080"]
    stop_grace_period: 0s
    deploy: {mode: global, placement: {constraints: ["node.hostname!=node2"]}}
`

// TestFirewalls: nodes behind all kinds of obstacles take part in the swarm like any other, each with an engine of its
// own. There is a connection from every task to every other, and none is lost when the network changes.
func TestFirewalls(t *testing.T) {
	const password, tasks = "canary4711", coneB - 1
	s := swarmBehindObstacles(t, password)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(firewallStack), 0o600); err != nil {
		t.Fatal(err)
	}
	importImage(t, s.nodes[0].host, imageProbe) // the others copy it
	s.on(1, "deploy", "--wait", "--compose-file", file, "any")
	talkers := map[int][]talker{}
	talkFrom := func(i int) {
		s.awaitTasks(i, tasks)
		if i != openFollower {
			task := s.taskOn(i, "any_probe")
			talkers[i] = []talker{s.talk(task, "tasks.probe", tasks, "100ms"), s.talk(task, "probe", 1, "100ms")}
		}
	}
	for i := 1; i <= coneB; i++ {
		talkFrom(i)
	}
	allAnswer := func(after string) {
		t.Helper()
		t.Logf("%s: the longest round trip took %v", after, longestTrip(talkers))
	}
	if out := s.on(1, "service", "logs", "any_probe"); strings.Count(out, "@node") < tasks {
		t.Errorf("not all tasks have output: %s", out)
	}
	s.awaitWay(coneA, coneB, "direct")
	s.awaitWay(symmetricA, openLeader, "direct")
	s.awaitWay(symmetricA, symmetricB, "node2")
	s.awaitWay(withoutUDP, behindProxy, "node2")
	s.awaitOutput(symmetricA, `(?s)node7 +\S+ +through node2 +\S+s +0% +14\d\d +symmetric\n.* cone\n.*`+
		`NAT of this node: symmetric.*both sides are behind NATs`, "doctor", "network")
	s.awaitOutput(1, `Way:\s+through node2`, "node", "inspect", "--pretty", "node3")
	s.awaitOutput(openFollower, `msg="node is ready".* addr=10.88.0.4:`, "node", "logs", "node4")
	allAnswer("at first")

	s.firewall(withoutUDP, anyTCP, anyUDP)
	s.awaitWay(withoutUDP, openLeader, "direct")
	allAnswer("UDP opens")
	s.firewall(withoutUDP, anyTCP)
	allAnswer("UDP closes")
	s.awaitWay(withoutUDP, openLeader, "node2")

	for i := symmetricA; i <= coneB; i++ {
		s.configure(fmt.Sprint("r", i), "conntrack", "--flush")
	}
	allAnswer("the NATs forget")
	s.awaitWay(coneA, coneB, "direct")
	s.awaitWay(symmetricA, symmetricB, "node2")

	if !testing.Short() {
		next := filepath.Join(t.TempDir(), "next")
		if out, err := runCommand("sh", nil, "-c", `{ cat "$0" && echo next; } >"$1"`, s.bin, next); err != nil {
			t.Fatalf("%v %s", err, out)
		}
		for _, i := range []int{behindProxy, symmetricA, coneA, openFollower} {
			t.Log(s.on(1, "upgrade", "--timeout", "2m", "--to", next, fmt.Sprint("node", i)))
			s.awaitOutput(i, "upgrade is complete", "node", "logs", "self")
			talkFrom(i) // its execs have ended, but not the connections from the other nodes
			allAnswer(fmt.Sprintf("node%d is upgraded", i))
		}
		s.awaitWay(coneA, coneB, "direct")
	}

	s.kill(openFollower)
	allAnswer("the relay is killed")
	s.awaitWay(symmetricA, symmetricB, "node1")
	s.awaitTasks(behindProxy, tasks)

	files, _ := filepath.Glob(filepath.Join(s.nodes[behindProxy-1].dir, "d", "*"))
	for _, f := range files {
		if data, _ := os.ReadFile(f); bytes.Contains(data, []byte(password)) {
			t.Errorf("%s has the proxy's password", f)
		}
	}
}

// swarmBehindObstacles starts the nodes of TestFirewalls. The workers are told nothing but where to join.
func swarmBehindObstacles(t *testing.T, password string) *machines {
	installed := installCopy(t)
	s := newGuardedMachines(t, coneB)
	s.engine, s.bin = "", installed
	leader, follower := machineAddr(openLeader)+":443", machineAddr(openFollower)+":443"
	s.firewall(withoutUDP, tcpWith(openFollower))
	s.firewall(behindProxy, tcpWith(254))
	s.firewall(behindBalancer, tcpWith(254))
	s.nodes[behindProxy-1].env = []string{"HTTPS_PROXY=" + s.httpProxy(password), "NO_PROXY="}
	at := map[int]string{withoutUDP: follower, behindBalancer: s.loadBalancer(new(atomic.Bool), leader, follower)}
	for i, kind := range []string{symmetricNAT, symmetricNAT, coneNAT, coneNAT} {
		s.behindNAT(symmetricA+i, kind)
	}
	// Nine nodes share the processors: a pause must neither change the leader nor move tasks.
	s.start(openLeader, "--listen-addr", leader, "--election-timeout", "5s")
	s.on(1, "swarm", "update", "--dispatcher-heartbeat", "20s")
	s.join(openFollower, "manager", leader, "--listen-addr", follower, "--election-timeout", "5s")
	for i := withoutUDP; i <= coneB; i++ {
		s.join(i, "worker", cmp.Or(at[i], leader))
	}
	return s
}

// TestUnreachedNode: a node with a session, but without a way in the mesh, gets no clients of other nodes, and the
// service's displays say why. When its way is back, the manager gets another address under its name, and then the
// worker: no connection is lost, and the swarm learns the addresses.
func TestUnreachedNode(t *testing.T) {
	long(t)
	s := newGuardedMachines(t, 2)
	hosts := filepath.Join(t.TempDir(), "hosts")
	name := func(addr string) {
		if err := os.WriteFile(hosts, []byte(addr+" first.test\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	name(machineAddr(1))
	s.nodes[0].wrapper = []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
	var onlyHTTP atomic.Bool
	onlyHTTP.Store(true)
	s.firewall(2, tcpWith(254))
	s.start(1, "--advertise-addr", "first.test")
	s.on(1, "swarm", "update", "--dispatcher-heartbeat", "20s")
	s.join(2, "worker", s.loadBalancer(&onlyHTTP, machineAddr(1)+":2377"))
	s.on(1, "network", "create", "app")
	s.on(1, "service", "create", unwatched, "--name", "probe", "--mode", "global", "--network", "app",
		"--publish", "8090:8080", "--stop-grace-period", "0s", imageProbe)
	s.awaitOutput(1, "no way from node1 to node2", "service", "ps", "--no-trunc", "probe")
	s.awaitOutput(1, "probe.node2 .* no way from node1 to node2", "service", "explain", "probe")
	task := s.taskOn(1, "probe")
	for range 4 {
		outside, err := s.fetchFrom(1, "http://127.0.0.1:8090/")
		inside := s.on(1, "service", "exec", task, "/probe", "get", "http://probe:8080/")
		if !strings.Contains(outside, task[:12]) || !strings.Contains(inside, task[:12]) {
			t.Errorf("answers: %q (%v) and %q, want those of task %s", outside, err, inside, task)
		}
	}

	s.firewall(2, anyTCP, anyUDP)
	s.awaitOutput(1, `^$`, "service", "ps", "--format", "{{.Error}}", "probe")
	ask := s.talk(task, "tasks.probe", 2, "100ms")
	name(machineAddr(11))
	s.address(1, machineAddr(11))
	ask()()
	s.awaitOutput(1, `^10.88.0.11 10.88.0.11:2377$`, "node", "inspect", "self",
		"--format", "{{.Status.Addr}} {{.ManagerStatus.Addr}}")
	s.awaitOutput(2, `session begins.* addr=10.88.0.11:2377`, "node", "logs", "self")
	s.firewall(2, anyTCP)
	s.awaitWay(2, 1, "node1")
	ask()()
	s.address(2, machineAddr(12))
	ask()()
	s.awaitOutput(1, `^10.88.0.12$`, "node", "inspect", "node2", "--format", "{{.Status.Addr}}")
	s.awaitOutput(2, `session ended.*use of closed network connection`, "node", "logs", "self") // not by a timeout
}

// awaitOutput waits until a command against a node prints what a pattern matches.
func (s *machines) awaitOutput(i int, pattern string, args ...string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, pattern, func() error {
		out, err := runCommand(s.bin, nil, append([]string{"-H", s.nodes[i-1].host}, args...)...)
		if err != nil || !regexp.MustCompile(pattern).MatchString(strings.TrimSpace(out)) {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

// awaitTasks waits until a number of tasks answer at port 8090 of a node.
func (s *machines) awaitTasks(i, count int) {
	s.t.Helper()
	tasks := map[string]bool{}
	eventually(s.t, time.Minute, fmt.Sprintf("answers of all tasks on node%d", i), func() error {
		for range count {
			answer, err := s.fetchFrom(i, "http://127.0.0.1:8090/")
			if err != nil {
				return err
			}
			tasks[strings.Fields(answer)[0]] = true
		}
		if len(tasks) < count {
			return fmt.Errorf("only of %v", tasks)
		}
		return nil
	})
}

// awaitWay waits until two nodes reach each other "direct", or through the manager with a name.
func (s *machines) awaitWay(a, b int, want string) {
	s.t.Helper()
	for from, to := range map[int]int{a: b, b: a} {
		eventually(s.t, 2*time.Minute, fmt.Sprintf("the way %q from node%d to node%d", want, from, to), func() error {
			info, err := s.nodes[to-1].api.Info(s.t.Context())
			if err != nil {
				return err
			}
			var got []api.PeerProbe
			err = s.nodes[from-1].get(s.t.Context(), "/meshswarm/peers?node="+info.Swarm.NodeID, &got)
			if len(got) != 1 || got[0].Err != "" || cmp.Or(got[0].Relay, "direct") != want {
				return fmt.Errorf("%+v %v", got, err)
			}
			return nil
		})
	}
}

// taskOn returns the ID of a service's task on a node.
func (s *machines) taskOn(i int, service string) string {
	s.t.Helper()
	return s.on(1, "service", "ps", "--quiet", "--filter", fmt.Sprint("node=node", i),
		"--filter", "desired-state=running", service)
}

// A talker asks for another answer on all its connections. The result waits for that, and returns the round trips since
// the last time.
type talker func() (wait func() (median, longest time.Duration))

// longestTrip asks the talkers of all nodes at once.
func longestTrip(nodes map[int][]talker) (worst time.Duration) {
	var trips []func() (_, _ time.Duration)
	for _, talkers := range nodes {
		for _, ask := range talkers {
			trips = append(trips, ask())
		}
	}
	for _, wait := range trips {
		_, longest := wait()
		worst = max(worst, longest)
	}
	return worst
}

// talk has a task keep connections to a number of addresses that a name has, until the test ends (probe talk).
func (s *machines) talk(task, name string, addresses int, pause string) talker {
	s.t.Helper()
	command := []string{"service", "exec", "-i", task, "/probe", "talk", name, pause}
	cmd := exec.CommandContext(s.t.Context(), s.bin, slices.Concat([]string{"-H", s.nodes[0].host}, command)...)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = cmd.Wait() })
	lines := bufio.NewReader(out)
	ask := func() func() (_, _ time.Duration) {
		fmt.Fprintln(in)
		return func() (median, longest time.Duration) {
			s.t.Helper()
			defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
			line, _ := lines.ReadString('\n')
			var count int
			if _, err := fmt.Sscan(line, &count, &median, &longest); err != nil || count != addresses {
				s.t.Fatalf("%s: %q, want %d connections", command, line, addresses)
			}
			return median, longest
		}
	}
	ask()()
	return ask
}
