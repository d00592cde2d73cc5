package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state/egress"
)

// addrIn returns a task's address in a network, from `docker inspect` of the task.
func addrIn(t *testing.T, l *lab.Lab, container, network string) string {
	t.Helper()
	task := container[strings.LastIndexByte(container, '.')+1:]
	out := l.Docker(t, 1, "inspect", "--type", "task", "--format",
		`{{range .NetworksAttachments}}{{.Network.Spec.Name}} {{index .Addresses 0}}{{"\n"}}{{end}}`, task)
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 2 && f[0] == network {
			p, err := netip.ParsePrefix(f[1])
			if err != nil {
				t.Fatal(err)
			}
			return p.Addr().String()
		}
	}
	t.Fatalf("%s has no address in %s:\n%s", container, network, out)
	return ""
}

// silence is how long a test waits for a response that must not come.
const silence = 3 * time.Second

// TestNetwork tests what tasks can reach and what they cannot.
//
//test:tags basic
func TestNetwork(t *testing.T) {
	l := lab.New(t, 2, 1)
	l.On(t, 1, "network", "create", "red")
	l.On(t, 1, "network", "create", "blue")
	l.On(t, 1, "network", "create", "--internal", "--subnet", "10.77.0.0/24", "closed")
	l.On(t, 1, "network", "create", "--attachable", "--ipv6", "open")
	for name, args := range map[string][]string{
		"a": {"--network", "red", "--hostname", "alpha", "--constraint", "node.hostname==node1",
			"--host", "machine:host-gateway", images.Probe},
		"b": {"--network", "name=red,alias=bee", "--replicas", "2",
			"--hostname", "{{.Service.Name}}-on-{{.Node.Hostname}}", "--publish", "9000:7000/udp",
			"--publish", "9001:8080", images.Probe},
		"c": {"--network", "blue", "--constraint", "node.hostname==node2", images.Probe},
		"d": {"--network", "closed", "--constraint", "node.hostname==node1", images.Probe},
		"listed": {"--network", "blue", "--constraint", "node.hostname==node1", "--label", egress.Label + "=public",
			images.Probe},
		// Two stacks have services with the same name, on a network that they share.
		"one_store": {"--label", "com.docker.stack.namespace=one", "--network", "name=red,alias=store",
			"--constraint", "node.hostname==node1", images.Probe},
		"two_store": {"--label", "com.docker.stack.namespace=two", "--network", "name=red,alias=store",
			"--constraint", "node.hostname==node1", images.Probe},
		"h": {"--constraint", "node.hostname==node2", "--publish", "published=9100,target=8080,mode=host",
			images.Probe},
	} {
		l.On(t, 1, append([]string{"service", "create", "--detach", "--name", name}, args...)...)
	}
	for service, replicas := range map[string]string{"a": "1/1", "b": "2/2", "c": "1/1", "d": "1/1", "h": "1/1",
		"one_store": "1/1", "two_store": "1/1"} {
		l.AwaitReplicas(t, time.Minute, service, replicas)
	}
	a, c, d := l.TaskOn(t, "a", "node1"), l.TaskOn(t, "c", "node2"), l.TaskOn(t, "d", "node1")
	b2 := l.TaskOn(t, "b", "node2")
	for _, from := range []string{a, b2} {
		lab.Eventually(t, time.Minute, "both tasks of b known to all nodes", func() error {
			if got := l.Probe(t, from, "lookup", "tasks.b"); len(strings.Fields(got)) != 3 {
				return errors.New(got)
			}
			return nil
		})
	}
	bVIP := strings.TrimPrefix(l.Probe(t, a, "lookup", "b"), "NOERROR ")
	aAddr, b2Addr := addrIn(t, l, a, "red"), addrIn(t, l, b2, "red")

	t.Run("dns", func(t *testing.T) {
		t.Parallel()
		tests := map[string]struct{ args, want string }{
			"service is its VIP":      {"b A", "NOERROR " + bVIP},
			"alias":                   {"bee A", "NOERROR " + bVIP},
			"any case":                {"B A", "NOERROR " + bVIP},
			"over TCP":                {"b A tcp:127.0.0.11:53", "NOERROR " + bVIP},
			"container name":          {b2 + " A", "NOERROR " + b2Addr},
			"host name":               {"alpha A", "NOERROR " + aAddr},
			"host name of a template": {"b-on-node2 A", "NOERROR " + b2Addr},
			"AAAA of a v4 name":       {"b AAAA", "NOERROR"},
			"unknown in other nets":   {"d A", ""},
			"at the network gateway":  {"b A " + gatewayOf(aAddr) + ":53", "NOERROR " + bVIP},
			"gateway over TCP":        {"b A tcp:" + gatewayOf(aAddr) + ":53", "NOERROR " + bVIP},
			"PTR":                     {reverse(b2Addr) + " PTR", "NOERROR " + b2 + ".red."},
			"name in a network":       {"b.red A", "NOERROR " + bVIP},
			"a service that is gone":  {"two_gone A", "NXDOMAIN"},
			"AAAA of an alias":        {"bee AAAA", "NOERROR"},
		}
		for name, tt := range tests {
			t.Run(name, func(t *testing.T) {
				limit := time.Minute
				if tt.want == "" {
					limit = silence
				}
				got := l.ProbeFor(t, limit, a, append([]string{"lookup"}, strings.Fields(tt.args)...)...)
				if (tt.want == "" && strings.HasPrefix(got, "NOERROR 10.")) || (tt.want != "" && got != tt.want) {
					t.Errorf("lookup %s: %q, want %q", tt.args, got, tt.want)
				}
			})
		}
		for _, name := range []string{"tasks.b", "tasks.bee"} {
			if got := strings.Fields(l.Probe(t, a, "lookup", name)); len(got) != 3 || !slices.Contains(got, b2Addr) {
				t.Errorf("%s: %v, want both tasks", name, got)
			}
		}
	})

	t.Run("stacks", func(t *testing.T) {
		t.Parallel()
		for _, stack := range []string{"one", "two"} {
			task := l.TaskOn(t, stack+"_store", "node1")
			own := l.Probe(t, task, "lookup", stack+"_store")
			if got := l.Probe(t, task, "lookup", "store"); got != own || !strings.HasPrefix(own, "NOERROR 10.") {
				t.Errorf("in stack %s store is %q, the stack's own is %q", stack, got, own)
			}
		}
	})

	t.Run("reach", func(t *testing.T) {
		t.Parallel()
		tests := map[string]struct {
			from, cmd, to, want string
		}{
			"VIP by name":                     {a, "tcp", "b:8080", "open"},
			"task on the other node":          {a, "tcp", b2Addr + ":8080", "open"},
			"ping a VIP":                      {a, "ping", bVIP, "pong"},
			"ping a task on the other node":   {a, "ping", b2Addr, "pong"},
			"own VIP, landing on itself":      {a, "tcp", "a:8080", "open"},
			"VIP port nobody serves":          {a, "tcp", bVIP + ":81", "refused"},
			"another network's task":          {c, "tcp", aAddr + ":8080", "!open"},
			"another network's VIP":           {c, "tcp", bVIP + ":8080", "!open"},
			"another network by ping":         {c, "ping", aAddr, "!pong"},
			"a node's mesh address":           {a, "tcp", "240.127.0.1:2378", "!open"},
			"gateway has no open port but 53": {a, "tcp", gatewayOf(aAddr) + ":2377", "!open"},
		}
		for name, tt := range tests {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				want, not := strings.CutPrefix(tt.want, "!")
				limit := time.Minute
				if not {
					limit = silence
				}
				if got := l.ProbeFor(t, limit, tt.from, tt.cmd, tt.to); (got == want) == not {
					t.Errorf("%s %s: %q, want %s", tt.cmd, tt.to, got, tt.want)
				}
			})
		}
		got := strings.Fields(l.Probe(t, a, "udp", "b:7000", "hello"))
		if len(got) != 3 || got[2] != "hello" || !strings.HasPrefix(got[1], aAddr+":") {
			t.Errorf("UDP to a VIP: %v, want an echo that names %s", got, aAddr)
		}
	})

	t.Run("host loopback", func(t *testing.T) {
		t.Parallel()
		canary, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer canary.Close()
		hit := make(chan struct{}, 16)
		go func() {
			for {
				conn, err := canary.Accept()
				if err != nil {
					return
				}
				hit <- struct{}{}
				conn.Close()
			}
		}()
		port := canary.Addr().(*net.TCPAddr).Port
		t.Run("by", func(t *testing.T) {
			ips := []string{"127.0.0.1", gatewayOf(aAddr), bVIP, "10.232.0.1", "240.127.0.1", "169.254.1.1"}
			for _, ip := range ips {
				t.Run(ip, func(t *testing.T) {
					t.Parallel()
					l.ProbeFor(t, silence, a, "tcp", fmt.Sprintf("%s:%d", ip, port))
				})
			}
		})
		select {
		case <-hit:
			t.Error("a task reached the host's loopback")
		default:
		}
	})

	t.Run("egress", func(t *testing.T) {
		t.Parallel()
		host := hostAddr(t)
		canary, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer canary.Close()
		go func() {
			for {
				conn, err := canary.Accept()
				if err != nil {
					return
				}
				conn.Close()
			}
		}()
		if got := l.Probe(t, a, "tcp", canary.Addr().String()); got != "open" {
			t.Errorf("to the machine, with an extra host: %s", got)
		}
		lab.ExpectProblem(t, health.CodeMachinePort, "c")
		if got := l.Probe(t, c, "tcp", canary.Addr().String()); got != "refused" {
			t.Errorf("to the machine, without an extra host: %s", got)
		}
		lab.Eventually(t, time.Minute, "the refusal with its remedy", func() error {
			if out := l.On(t, 1, "service", "explain", "c"); !strings.Contains(out, egress.MachineHost) {
				return errors.New(out)
			}
			return nil
		})
		if got := l.ProbeFor(t, silence, d, "tcp", canary.Addr().String()); got == "open" {
			t.Error("an internal network reached the outside")
		}
		listed := l.TaskOn(t, "listed", "node1")
		if got := l.Probe(t, listed, "tcp", canary.Addr().String()); got != "refused" {
			t.Errorf("to the machine, with the egress list public: %s", got)
		}
		label := egress.Label + "=" + canary.Addr().String()
		l.On(t, 1, "service", "update", "--detach", "--label-add", label, "listed")
		lab.Eventually(t, time.Minute, "the new list", func() error {
			if got := l.Probe(t, listed, "tcp", canary.Addr().String()); got != "open" {
				return errors.New(got)
			}
			return nil
		})
		if got := l.Probe(t, listed, "lookup", "example.com"); got != "NXDOMAIN" {
			t.Errorf("a name that is not listed: %s", got)
		}
	})

	t.Run("ping the outside", func(t *testing.T) {
		t.Parallel()
		if !mayPing(t) {
			skiptest.Lacks(t, "net.ipv4.ping_group_range does not let this account ping")
		}
		if got := l.Probe(t, a, "ping", hostAddr(t)); got != "pong" {
			t.Errorf("ping to the outside: %s", got)
		}
		if got := l.ProbeFor(t, silence, d, "ping", hostAddr(t)); got == "pong" {
			t.Error("an internal network pinged the outside")
		}
	})

	t.Run("outside DNS", func(t *testing.T) {
		t.Parallel()
		server := startNameServer(t, hostAddr(t))
		l.Deploy(t, lab.Unwatched, "--name", "asker", "--network", "red", "--dns", server, images.Probe)
		asker := l.AnyTask(t, "asker")
		// answer waits for the right response. The name server is a part of this test, and its responses may be late on
		// a busy machine.
		answer := func(question, what string, right func(answer string) bool) {
			lab.Eventually(t, time.Minute, "lookup "+question+": "+what, func() error {
				if got := l.Probe(t, asker, append([]string{"lookup"}, strings.Fields(question)...)...); !right(got) {
					return errors.New(got)
				}
				return nil
			})
		}
		for question, want := range map[string]string{
			"host.example.test":                     "NOERROR 198.51.100.1",
			"host.example.test A tcp:127.0.0.11:53": "NOERROR 198.51.100.1",
			// The client's EDNS buffer size reaches the server.
			"edns.example.test TXT 127.0.0.11:53 1232": `NOERROR "1232"`,
			"edns.example.test TXT 127.0.0.11:53":      `NOERROR "none"`,
			"nobody.example.test":                      "NXDOMAIN",
			"b":                                        "NOERROR " + bVIP, // names of the swarm are not forwarded
		} {
			answer(question, want, func(got string) bool { return got == want })
		}
		// A response that is too large for a datagram: TCP returns all of it, and UDP a part.
		answer("many.example.test A tcp:127.0.0.11:53", "all records",
			func(got string) bool { return len(strings.Fields(got)) == 1+manyAddrs })
		answer("many.example.test", "some records",
			func(got string) bool { n := len(strings.Fields(got)) - 1; return 0 < n && n < manyAddrs })
		// A network without access to the outside forwards no queries.
		l.Deploy(t, lab.Unwatched, "--name", "mute", "--network", "closed", "--dns", server, images.Probe)
		got := l.ProbeFor(t, silence, l.AnyTask(t, "mute"), "lookup", "host.example.test")
		if strings.Contains(got, "198.51.100.1") {
			t.Errorf("an internal network forwarded a query: %s", got)
		}
	})

	t.Run("name server", func(t *testing.T) {
		t.Parallel()
		testNameServer(t, l, a, bVIP)
	})

	t.Run("by hand", func(t *testing.T) {
		t.Parallel()
		runByHand(t, l)
	})

	t.Run("published", func(t *testing.T) {
		t.Parallel()
		for i := 1; i <= 2; i++ {
			if got := echoOf(t, net.JoinHostPort(lab.Addr(i), "9000"), "ping"); !strings.HasSuffix(got, " ping") {
				t.Errorf("UDP to node%d: %q", i, got)
			}
		}
		lab.AnswerOf(t, "http://127.0.0.2:9100/") // in host mode, the port is open where the task runs
		out := l.On(t, 1, "service", "ps", "h", "--format", "{{.Ports}}")
		if strings.TrimSpace(out) != "*:9100->8080/tcp" {
			t.Errorf("service ps shows the host-mode port as %q", out)
		}
		if out, err := lab.Fetch("http://127.0.0.1:9100/", 5*time.Second); err == nil {
			t.Errorf("host-mode port answers where no task runs: %s", out)
		}
	})
}

// echoOf sends a datagram, and returns the response. It sends another one only if the port was closed.
func echoOf(t *testing.T, addr, text string) string {
	t.Helper()
	c, err := net.Dial("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	buf := make([]byte, 200)
	n := 0
	lab.Eventually(t, time.Minute, "open port "+addr, func() error {
		_, err := c.Write([]byte(text))
		if err == nil {
			err = c.SetReadDeadline(time.Now().Add(time.Minute))
		}
		if err == nil {
			n, err = c.Read(buf)
		}
		if err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatal(err)
		}
		return err
	})
	return string(buf[:n])
}

// runByHand runs containers in an attachable network with the docker command, on a worker and on a manager.
func runByHand(t *testing.T, l *lab.Lab) {
	name := fmt.Sprintf("by-hand-%d", os.Getpid())
	l.Docker(t, 2, "run", "-d", "--name", name, "--network", "open", "--network-alias", "tool", "-p", "9200:8080",
		images.Probe)
	t.Cleanup(func() { _, _ = l.TryDocker(2, "rm", "-f", name) })
	once := func(args ...string) string {
		out, _ := l.TryDocker(1, append([]string{"run", "--rm", "--network", "open", "--entrypoint", "/probe",
			images.Probe}, args...)...)
		return strings.TrimSpace(out)
	}
	reached := func(when string) {
		lab.Eventually(t, time.Minute, when, func() error {
			if got := once("tcp", "tool:8080"); got != "open" {
				return fmt.Errorf("from the other node by its alias: %s", got)
			}
			if out, err := lab.Fetch("http://127.0.0.2:9200/", time.Minute); err != nil {
				return fmt.Errorf("published port: %w %s", err, out)
			}
			return nil
		})
	}
	reached("a container of `docker run`")
	if got := once("lookup", name, "AAAA"); !strings.HasPrefix(got, "NOERROR fd") {
		t.Errorf("its IPv6 address: %s", got)
	}
	if out := l.On(t, 1, "network", "inspect", "open"); !strings.Contains(out, `"Name": "`+name+`"`) {
		t.Errorf("the network does not list it:\n%s", out)
	}
	if out, err := l.TryDocker(2, "run", "--rm", "--network", "red", images.Probe); err == nil {
		t.Errorf("a network that is not attachable accepted a container: %s", out)
	}
	l.Docker(t, 2, "restart", "-t", "1", name)
	reached("after a restart")

	l.Docker(t, 2, "rm", "-f", name)
	lab.Eventually(t, time.Minute, "removal of its endpoint", func() error {
		out := l.On(t, 1, "network", "inspect", "--format", "{{len .Containers}}", "open")
		if strings.TrimSpace(out) != "0" {
			return fmt.Errorf("%s endpoints", strings.TrimSpace(out))
		}
		return nil
	})
	lab.Eventually(t, time.Minute, "removal of the network", func() error {
		out, err := l.Run("-H", l.Socket(1), "network", "rm", "open")
		if err != nil {
			return fmt.Errorf("%w %s", err, out)
		}
		return nil
	})
}

// mayPing reports whether this account, and so its nodes, may open ICMP sockets (icmp(7)).
func mayPing(t *testing.T) bool {
	t.Helper()
	if os.Geteuid() == 0 {
		return true
	}
	b, err := os.ReadFile("/proc/sys/net/ipv4/ping_group_range")
	if err != nil {
		t.Fatal(err)
	}
	var from, to int
	if _, err := fmt.Sscan(string(b), &from, &to); err != nil {
		t.Fatal(err)
	}
	groups, err := os.Getgroups()
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(append(groups, os.Getgid()), func(g int) bool { return from <= g && g <= to })
}

func gatewayOf(addr string) string {
	a := netip.MustParseAddr(addr)
	return netip.PrefixFrom(a, 24).Masked().Addr().Next().String()
}

func reverse(addr string) string {
	b := netip.MustParseAddr(addr).As4()
	return fmt.Sprintf("%d.%d.%d.%d.in-addr.arpa", b[3], b[2], b[1], b[0])
}

// hostAddr returns an address of this machine that is not a loopback address.
func hostAddr(t *testing.T) string {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() && !p.Addr().IsLoopback() {
			return p.Addr().String()
		}
	}
	t.Fatal("this machine has loopback addresses only: there is no address outside the swarm")
	return ""
}
