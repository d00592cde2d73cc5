package lab

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/client"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// machine is a node with its own network, which a cable connects to the others.
type machine struct {
	Number    int
	Dir, Host string
	API       *client.Client
	Env       []string // of its `meshswarm up`
	Flags     []string // of its `meshswarm up`
	Wrapper   []string // the command that executes it, if any
	Binary    string   // its own copy of the program, if any
	Builtin   bool     // it has the built-in engine, whatever the others have
}

// Machines are nodes in separate network namespaces, as on separate machines, with addresses on a common switch. They
// can be killed, stopped and disconnected, and return with other addresses.
type Machines struct {
	T      testing.TB
	Binary string
	Engine string // empty: each node has the built-in one
	Tag    string // the prefix of the namespaces' names
	Nodes  []*machine
	watch  watch
}

// nets numbers the switches, so that several tests can use Machines at the same time.
var nets atomic.Int32

// NewMachines prepares n machines; no node runs yet. It needs root, to create networks.
func NewMachines(t testing.TB, n int) *Machines {
	t.Helper()
	s := NewMachinesWithEngines(t, n)
	s.Engine = EngineHost(t)
	return s
}

// NewMachinesWithEngines is like NewMachines, but each node uses its built-in engine, so the test needs no shared one.
func NewMachinesWithEngines(t testing.TB, n int) *Machines {
	t.Helper()
	AsRoot(t, "give each node a network of its own")
	skiptest.Program(t, "ip", "iproute2")
	skiptest.Program(t, "nsenter", "util-linux")
	s := &Machines{T: t, Binary: Binary(t), Tag: fmt.Sprint(tempPrefix(), "net", nets.Add(1))}
	if out, err := Command("ip", nil, "netns", "add", s.Tag+"-0"); err != nil {
		skiptest.Lacks(t, "no network namespace can be made here: %v %s", err, out)
	}
	t.Cleanup(func() { s.IP("netns", "del", s.Tag+"-0") })
	s.IP("-n", s.Tag+"-0", "link", "add", "switch", "type", "bridge")
	s.IP("-n", s.Tag+"-0", "link", "set", "switch", "up")
	s.IP("-n", s.Tag+"-0", "addr", "add", MachineAddr(254)+"/24", "dev", "switch")

	var hosts []string
	for i := 1; i <= n; i++ {
		s.add(i)
		hosts = append(hosts, s.Nodes[i-1].Host)
	}
	WatchStatus(t, hosts...)
	return s
}

// IP runs the ip command, which must succeed.
func (s *Machines) IP(args ...string) {
	s.T.Helper()
	if out, err := Command("ip", nil, args...); err != nil {
		s.T.Errorf("ip %s: %v %s", strings.Join(args, " "), err, out)
	}
}

func (s *Machines) add(i int) {
	s.T.Helper()
	dir, err := os.MkdirTemp("", tempPrefix())
	if err != nil {
		s.T.Fatal(err)
	}
	ns, port := fmt.Sprintf("%s-%d", s.Tag, i), fmt.Sprint("port", i)
	s.IP("netns", "add", ns)
	s.IP("-n", ns, "link", "set", "lo", "up")
	s.IP("-n", ns, "link", "add", "eth0", "type", "veth", "peer", "name", port, "netns", s.Tag+"-0")
	s.IP("-n", s.Tag+"-0", "link", "set", port, "master", "switch", "up")
	s.IP("-n", ns, "link", "set", "eth0", "up")
	n := &machine{Number: i, Dir: dir, Host: "unix://" + filepath.Join(dir, "s")}
	n.API = Connect(s.T, n.Host)
	s.Nodes = append(s.Nodes, n)
	s.IP("-n", ns, "addr", "add", MachineAddr(i)+"/24", "dev", "eth0")
	s.watch.add(dir, filepath.Join(dir, "d", "log"))
	s.T.Cleanup(func() {
		s.watch.report(s.T)
		if s.T.Failed() {
			b, _ := os.ReadFile(filepath.Join(dir, "d", "log"))
			s.T.Logf("log of node%d:\n%s", i, b[max(0, len(b)-6<<10):])
		}
		if err := removeNode(dir); err != nil {
			s.T.Errorf("clear up after node%d: %v", i, err)
		}
		s.IP("netns", "del", ns)
	})
}

// OwnDisk gives a node that has not started yet a file system of its own, with a size in bytes.
func (s *Machines) OwnDisk(i, size int) {
	s.T.Helper()
	dir := filepath.Join(s.Nodes[i-1].Dir, "d")
	if err := os.Mkdir(dir, 0o700); err != nil {
		s.T.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprint("mode=700,size=", size)); err != nil {
		skiptest.Lacks(s.T, "no file system can be mounted here: %v", err)
	}
}

// MachineAddr returns the address of machine i. Number 254 is the switch's own address, from which tests connect.
func MachineAddr(i int) string { return fmt.Sprintf("10.88.0.%d", i) }

// Address replaces all addresses of a node's machine.
func (s *Machines) Address(i int, addr string) {
	s.T.Helper()
	ns := fmt.Sprintf("%s-%d", s.Tag, i)
	s.Disturb()
	s.IP("-n", ns, "addr", "flush", "dev", "eth0", "scope", "global")
	s.IP("-n", ns, "addr", "add", addr+"/24", "dev", "eth0")
}

// Up starts a node; args are those of `meshswarm up`.
func (s *Machines) Up(i int, args ...string) (string, error) {
	n := s.Nodes[i-1]
	engine := "--docker-host=" + s.Engine
	if s.Engine == "" || n.Builtin {
		engine = "--runtime=builtin"
	}
	all := append([]string{fmt.Sprintf("--net=/run/netns/%s-%d", s.Tag, i)}, n.Wrapper...)
	all = append(all, cmp.Or(n.Binary, s.Binary), "up", "--detach", engine,
		"--data-dir", filepath.Join(n.Dir, "d"), "--socket", filepath.Join(n.Dir, "s"),
		"--hostname", fmt.Sprint("node", i))
	return Command("nsenter", n.Env, slices.Concat(all, n.Flags, args)...)
}

// Start starts a node that has to come up.
func (s *Machines) Start(i int, args ...string) {
	s.T.Helper()
	if out, err := s.Up(i, args...); err != nil {
		s.T.Fatalf("start node%d: %v %s", i, err, out)
	}
}

// Join starts a node that joins the first one's swarm in a role, at an address.
func (s *Machines) Join(i int, role, at string, args ...string) {
	s.T.Helper()
	s.Start(i, append(args, "--join", at, "--token", s.On(1, "join-token", "-q", role))...)
}

// On runs a command of meshswarm against a node.
func (s *Machines) On(i int, args ...string) string {
	s.T.Helper()
	return strings.TrimSpace(must(s.T, s.Binary, nil, append([]string{"-H", s.Nodes[i-1].Host}, args...)...))
}

// Swarm starts all nodes. The first one creates the swarm, and the others join, as managers while there are fewer than
// wanted.
func (s *Machines) Swarm(managers int) {
	s.T.Helper()
	for i := range s.Nodes {
		i++
		args := []string{"--listen-addr", MachineAddr(i), "--advertise-addr", MachineAddr(i)}
		switch {
		case i == 1:
			s.Start(i, args...)
		case i <= managers:
			s.Join(i, "manager", MachineAddr(1)+":2377", args...)
		default:
			s.Join(i, "worker", MachineAddr(1)+":2377", args...)
		}
	}
}

// Signal sends a signal to a node's process, and returns false if there is none.
func (s *Machines) Signal(i int, sig syscall.Signal) bool { return signalNode(s.Nodes[i-1].Dir, sig) }

// Kill kills a node's process, and returns when it is gone.
func (s *Machines) Kill(i int) {
	if err := killNode(s.Nodes[i-1].Dir); err != nil {
		s.T.Error(err)
	}
}

// KillAgent is like Kill, but begins with the agent, which therefore has no chance to notice that its parent is gone.
func (s *Machines) KillAgent(i int) {
	s.T.Helper()
	s.Disturb()
	if err := syscall.Kill(AgentOf(s.T, processOf(s.Nodes[i-1].Dir)), syscall.SIGKILL); err != nil {
		s.T.Fatal(err)
	}
	s.Kill(i)
}

// PlugCable connects a node's machine to the others, or disconnects it.
func (s *Machines) PlugCable(i int, plugged bool) {
	s.Disturb()
	state := "down"
	if plugged {
		state = "up"
	}
	s.IP("-n", s.Tag+"-0", "link", "set", fmt.Sprint("port", i), state)
}

// Throttle limits what a node's machine receives to a rate such as "1mbit", until the returned function is called.
func (s *Machines) Throttle(i int, rate string) (end func()) {
	s.Disturb()
	tc := func(verb string, args ...string) {
		all := []string{"-n", s.Tag + "-0", "qdisc", verb, "dev", fmt.Sprint("port", i), "root"}
		must(s.T, "tc", nil, append(all, args...)...)
	}
	tc("add", "tbf", "rate", rate, "burst", "16k", "latency", "200ms")
	return func() { tc("del") }
}

// OpenSocket calls open in the network namespace of machine i. For i = 0 it uses the namespace of the switch, which
// stands for a client on the same network.
func OpenSocket[T any](s *Machines, i int, open func() (T, error)) (socket T, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Never unlocked: the thread is in the other network namespace, and so must end with this goroutine.
		runtime.LockOSThread()
		if err = Enter(fmt.Sprintf("/run/netns/%s-%d", s.Tag, i)); err == nil {
			socket, err = open()
		}
	}()
	<-done
	return socket, err
}

// Dial connects to an address from machine i, numbered as for OpenSocket.
func (s *Machines) Dial(ctx context.Context, i int, network, addr string) (net.Conn, error) {
	return OpenSocket(s, i, func() (net.Conn, error) {
		return (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, network, addr)
	})
}

// Fetch gets a URL as a client on the machines' network that is not a node.
func (s *Machines) Fetch(url string) (string, error) { return s.FetchFrom(0, url) }

// FetchFrom gets a URL from a node's machine.
func (s *Machines) FetchFrom(i int, url string) (string, error) {
	return s.FetchWith(i, url, http.Header{})
}

// FetchWith is FetchFrom with request headers.
func (s *Machines) FetchWith(i int, url string, header http.Header) (string, error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	req.Header = header
	c := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			return s.Dial(ctx, i, network, addr)
		}}}
	resp, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

// Enter moves the calling thread into a network namespace.
func Enter(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Setns(fd, unix.CLONE_NEWNET)
}
