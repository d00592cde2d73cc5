package firewalls

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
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
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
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

// firewallStack has a task on each node except the one that is killed. Its site is sticky, because other sites leave
// distant tasks idle, and on a busy machine some of them seem distant.
const firewallStack = `services:
  probe:
    image: ` + images.Probe + `
    ports: ["8090:8080"]
    x-web: 10.88.0.1:8080,http,sticky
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
	lab.ImportImage(t, s.Nodes[0].Host, images.Probe) // the others copy it
	s.On(1, "deploy", "--wait", "--compose-file", file, "any")
	talkers := map[int][]talker{}
	talkFrom := func(i int) {
		awaitTasks(s, i, tasks)
		if i != openFollower {
			task := taskOn(s, i, "any_probe")
			talkers[i] = []talker{talk(s, task, "tasks.probe", tasks, "100ms"), talk(s, task, "probe", 1, "100ms")}
		}
	}
	for i := 1; i <= coneB; i++ {
		talkFrom(i)
	}
	allAnswer := func(after string) {
		t.Helper()
		t.Logf("%s: the longest round trip took %v", after, longestTrip(talkers))
	}
	if out := s.On(1, "service", "logs", "any_probe"); strings.Count(out, "@node") < tasks {
		t.Errorf("not all tasks have output: %s", out)
	}
	awaitPath(s, coneA, coneB, "direct")
	awaitPath(s, symmetricA, openLeader, "direct")
	awaitPath(s, symmetricA, symmetricB, "node2")
	awaitPath(s, withoutUDP, behindProxy, "node2")
	awaitOutput(s, symmetricA, `(?s)node7 +\S+ +through node2 +\S+s +0% +14\d\d +symmetric\n.* cone\n.*`+
		`NAT of this node: symmetric.*both sides are behind NATs`, "doctor", "network")
	awaitOutput(s, 1, `Way:\s+through node2`, "node", "inspect", "--pretty", "node3")
	awaitOutput(s, openFollower, `msg="node is ready".* addr=10.88.0.4:`, "node", "logs", "node4")
	allAnswer("at first")
	// A node that everybody reaches fronts all others, also one that it reaches only through a relay.
	awaitPath(s, withoutUDP, openLeader, "node2")
	awaitSite(s, tasks)

	firewall(s, withoutUDP, anyTCP, anyUDP)
	awaitPath(s, withoutUDP, openLeader, "direct")
	allAnswer("UDP opens")
	firewall(s, withoutUDP, anyTCP)
	allAnswer("UDP closes")
	awaitPath(s, withoutUDP, openLeader, "node2")

	for i := symmetricA; i <= coneB; i++ {
		configure(s, fmt.Sprint("r", i), "conntrack", "--flush")
	}
	allAnswer("the NATs forget")
	awaitPath(s, coneA, coneB, "direct")
	awaitPath(s, symmetricA, symmetricB, "node2")

	if !testing.Short() && !skiptest.Once() {
		next := filepath.Join(t.TempDir(), "next")
		if out, err := lab.Command("sh", nil, "-c", `{ cat "$0" && echo next; } >"$1"`, s.Binary, next); err != nil {
			t.Fatalf("%v %s", err, out)
		}
		for _, i := range []int{behindProxy, symmetricA, coneA, openFollower} {
			t.Log(s.On(1, "upgrade", "--timeout", "2m", "--to", next, fmt.Sprint("node", i)))
			awaitOutput(s, i, "upgrade is complete", "node", "logs", "self")
			talkFrom(i) // its execs have ended, but not the connections from the other nodes
			allAnswer(fmt.Sprintf("node%d is upgraded", i))
		}
		awaitPath(s, coneA, coneB, "direct")
	}

	lab.CheckStatus(t)

	s.Kill(openFollower)
	lab.ExpectNoSwarm(t) // it was one of two managers
	allAnswer("the relay is killed")
	awaitPath(s, symmetricA, symmetricB, "node1")
	awaitTasks(s, behindProxy, tasks)

	files, _ := filepath.Glob(filepath.Join(s.Nodes[behindProxy-1].Dir, "d", "*"))
	for _, f := range files {
		if data, _ := os.ReadFile(f); bytes.Contains(data, []byte(password)) {
			t.Errorf("%s has the proxy's password", f)
		}
	}
}

// swarmBehindObstacles starts the nodes of TestFirewalls. The workers are told nothing but where to join.
func swarmBehindObstacles(t *testing.T, password string) *lab.Machines {
	installed := lab.InstallCopy(t, lab.Binary(t))
	s := newGuardedMachines(t, coneB)
	s.Engine, s.Binary = "", installed
	leader, follower := lab.MachineAddr(openLeader)+":443", lab.MachineAddr(openFollower)+":443"
	firewall(s, withoutUDP, tcpWith(openFollower))
	firewall(s, behindProxy, tcpWith(254))
	firewall(s, behindBalancer, tcpWith(254))
	s.Nodes[behindProxy-1].Env = []string{"HTTPS_PROXY=" + httpProxy(s, password), "NO_PROXY="}
	at := map[int]string{withoutUDP: follower, behindBalancer: loadBalancer(s, new(atomic.Bool), leader, follower)}
	for i, kind := range []string{symmetricNAT, symmetricNAT, coneNAT, coneNAT} {
		behindNAT(s, symmetricA+i, kind)
	}
	// Nine nodes share the processors: a pause must neither change the leader nor move tasks.
	s.Start(openLeader, "--listen-addr", leader, "--election-timeout", "5s")
	s.On(1, "swarm", "update", "--dispatcher-heartbeat", "20s", "--web-trusted-proxies", lab.MachineAddr(254))
	s.Join(openFollower, "manager", leader, "--listen-addr", follower, "--election-timeout", "5s")
	for i := withoutUDP; i <= coneB; i++ {
		s.Join(i, "worker", cmp.Or(at[i], leader))
	}
	return s
}

// TestUnreachedNode: a node with a session, but without a path in the mesh, gets no clients of other nodes, and the
// service's displays say why. When its path is back, the manager gets another address under its name, and then the
// worker: no connection is lost, and the swarm learns the addresses.
func TestUnreachedNode(t *testing.T) {
	skiptest.NotInCI(t)
	s := newGuardedMachines(t, 2)
	hosts := filepath.Join(t.TempDir(), "hosts")
	name := func(addr string) {
		if err := os.WriteFile(hosts, []byte(addr+" first.test\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	name(lab.MachineAddr(1))
	s.Nodes[0].Wrapper = []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
	var onlyHTTP atomic.Bool
	onlyHTTP.Store(true)
	firewall(s, 2, tcpWith(254))
	s.Start(1, "--advertise-addr", "first.test")
	s.On(1, "swarm", "update", "--dispatcher-heartbeat", "20s")
	s.Join(2, "worker", loadBalancer(s, &onlyHTTP, lab.MachineAddr(1)+":2377"))
	s.On(1, "network", "create", "app")
	s.On(1, "service", "create", lab.Unwatched, "--name", "probe", "--mode", "global", "--network", "app",
		"--publish", "8090:8080", "--stop-grace-period", "0s", images.Probe)
	awaitOutput(s, 1, "node1 cannot reach node2", "service", "ps", "--no-trunc", "probe")
	awaitOutput(s, 1, "probe.node2 .* node1 cannot reach node2", "service", "explain", "probe")
	task := taskOn(s, 1, "probe")
	for range 4 {
		outside, err := s.FetchFrom(1, "http://127.0.0.1:8090/")
		inside := s.On(1, "service", "exec", task, "/probe", "get", "http://probe:8080/")
		if !strings.Contains(outside, task[:12]) || !strings.Contains(inside, task[:12]) {
			t.Errorf("answers: %q (%v) and %q, want those of task %s", outside, err, inside, task)
		}
	}

	firewall(s, 2, anyTCP, anyUDP)
	awaitOutput(s, 1, `^$`, "service", "ps", "--format", "{{.Error}}", "probe")
	ask := talk(s, task, "tasks.probe", 2, "100ms")
	name(lab.MachineAddr(11))
	s.Address(1, lab.MachineAddr(11))
	ask()()
	awaitOutput(s, 1, `^10.88.0.11 10.88.0.11:2377$`, "node", "inspect", "self",
		"--format", "{{.Status.Addr}} {{.ManagerStatus.Addr}}")
	awaitOutput(s, 2, `session begins.* addr=10.88.0.11:2377`, "node", "logs", "self")
	firewall(s, 2, anyTCP)
	awaitPath(s, 2, 1, "node1")
	ask()()
	s.Address(2, lab.MachineAddr(12))
	ask()()
	awaitOutput(s, 1, `^10.88.0.12$`, "node", "inspect", "node2", "--format", "{{.Status.Addr}}")
	awaitOutput(s, 2, `session ended.*use of closed network connection`, "node", "logs", "self") // not by a timeout
}

// awaitOutput waits until a command against a node prints what a pattern matches.
func awaitOutput(s *lab.Machines, i int, pattern string, args ...string) {
	s.T.Helper()
	lab.Eventually(s.T, 2*time.Minute, pattern, func() error {
		out, err := lab.Command(s.Binary, nil, append([]string{"-H", s.Nodes[i-1].Host}, args...)...)
		if err != nil || !regexp.MustCompile(pattern).MatchString(strings.TrimSpace(out)) {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

// awaitTasks waits until a number of tasks answer at port 8090 of a node.
func awaitTasks(s *lab.Machines, i, count int) {
	s.T.Helper()
	tasks := map[string]bool{}
	lab.Eventually(s.T, time.Minute, fmt.Sprintf("answers of all tasks on node%d", i), func() error {
		for range count {
			answer, err := s.FetchFrom(i, "http://127.0.0.1:8090/")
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

// awaitSite waits until a number of tasks answer at the leader's site. It acts as a proxy with many clients, which the
// sticky site spreads over all tasks.
func awaitSite(s *lab.Machines, count int) {
	s.T.Helper()
	tasks, client := map[string]bool{}, netip.MustParseAddr("198.18.0.0")
	lab.Eventually(s.T, time.Minute, "answers of all tasks at the site", func() error {
		for range 2 * count {
			client = client.Next()
			answer, err := s.FetchWith(0, "http://"+lab.MachineAddr(openLeader),
				http.Header{"X-Forwarded-For": {client.String()}})
			task, _, ok := strings.Cut(answer, " ")
			if err != nil || !ok || len(task) != 12 {
				return fmt.Errorf("the site answers %q, %v", answer, err)
			}
			tasks[task] = true
		}
		if len(tasks) < count {
			return fmt.Errorf("only of %v", tasks)
		}
		return nil
	})
}

// awaitPath waits until two nodes reach each other "direct", or through the manager with a name.
func awaitPath(s *lab.Machines, a, b int, want string) {
	s.T.Helper()
	for from, to := range map[int]int{a: b, b: a} {
		lab.Eventually(s.T, 2*time.Minute, fmt.Sprintf("the path %q from node%d to node%d", want, from, to),
			func() error {
				info, err := s.Nodes[to-1].API.Info(s.T.Context())
				if err != nil {
					return err
				}
				got, err := api.New(s.Nodes[from-1].API).Peers(s.T.Context(),
					api.ProbeOptions{Node: info.Swarm.NodeID})
				if len(got) != 1 || got[0].Err != "" || cmp.Or(got[0].Relay, "direct") != want {
					return fmt.Errorf("%+v %v", got, err)
				}
				return nil
			})
	}
}

// taskOn returns the ID of a service's task on a node.
func taskOn(s *lab.Machines, i int, service string) string {
	s.T.Helper()
	return s.On(1, "service", "ps", "--quiet", "--filter", fmt.Sprint("node=node", i),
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
func talk(s *lab.Machines, task, name string, addresses int, pause string) talker {
	s.T.Helper()
	command := []string{"service", "exec", "-i", task, "/probe", "talk", name, pause}
	cmd := exec.CommandContext(s.T.Context(), s.Binary, slices.Concat([]string{"-H", s.Nodes[0].Host}, command)...)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = cmd.Wait() })
	lines := bufio.NewReader(out)
	ask := func() func() (_, _ time.Duration) {
		fmt.Fprintln(in)
		return func() (median, longest time.Duration) {
			s.T.Helper()
			defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
			line, _ := lines.ReadString('\n')
			var count int
			if _, err := fmt.Sscan(line, &count, &median, &longest); err != nil || count != addresses {
				s.T.Fatalf("%s: %q, want %d connections", command, line, addresses)
			}
			return median, longest
		}
	}
	ask()()
	return ask
}
