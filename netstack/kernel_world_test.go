package netstack

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

const (
	nearTask, nearTask6 = "10.0.16.3", "fd00:16::3"
	// The ports at which a nearWorld publishes port 80 of its task.
	hostPort, meshedPort = 8001, 8002
)

var outwardAddr6 = netip.MustParseAddr("2001:db8::7")

// nearWorld is a node with one task in a real network namespace. It exists only inNamespace.
type nearWorld struct {
	*testAgent
	t      *testing.T
	task   *kernelTask
	kind   Kind
	kernel bool // the task has kernel sockets
	server *net.TCPListener
	link   *Link
	ports  *machine // keeps the published ports for the next agent
	budget *budget.Account
	flows  []FlowKey // the next agent finds them in the task
	// fenced is for the newest agent. The leases of earlier ones have run out.
	fenced      *atomic.Bool
	sandboxDown atomic.Bool
}

// onBothPaths runs a test with the stack, and with kernel sockets.
func onBothPaths(t *testing.T, name string, test func(*testing.T, *nearWorld)) {
	t.Run(name+", stack", func(t *testing.T) { test(t, newNearWorld(t, TUN, "stack")) })
	onKernelPath(t, name+", kernel", test)
}

func onKernelPath(t *testing.T, name string, test func(*testing.T, *nearWorld)) {
	t.Run(name, func(t *testing.T) { test(t, newNearWorld(t, TUN, "kernel")) })
}

func newNearWorld(t *testing.T, kind Kind, path string) *nearWorld {
	w := &nearWorld{
		t: t, task: newKernelTask(t, kind, addr(nearTask)), kind: kind, kernel: path == "kernel",
		ports: &machine{sockets: map[string]*os.File{}}, budget: budget.New(256 << 20),
	}
	var err error
	w.task.in(func() { err = setUpNearTask() })
	err = errors.Join(err, addAddress("lo", outwardAddr6))
	if err != nil {
		skiptest.Lacks(t, "IPv6 and policy routing: %v", err)
	}
	t.Cleanup(func() {
		_ = w.task.file.Close()
		for _, f := range w.ports.sockets {
			_ = f.Close()
		}
	})
	w.task.in(func() {
		var l net.Listener
		l, err = net.Listen("tcp", "[::]:80")
		w.server, _ = l.(*net.TCPListener)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.server.Close() })
	w.startAgent()
	return w
}

func setUpNearTask() error {
	eth0, err := netlink.LinkByName("eth0")
	if err != nil {
		return err
	}
	errs := []error{
		netlink.LinkSetUp(&netlink.Device{Index: tasksocket.Loopback}),
		addAddress("eth0", addr(nearTask6)),
		netlink.RouteAdd(&netlink.Route{
			LinkIndex: eth0.Attrs().Index, Dst: &net.IPNet{IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)},
		}),
	}
	const ipv6 = true
	for _, name := range tasksocket.Sysctls(ipv6) {
		errs = append(errs, os.WriteFile(tasksocket.SysctlPath(name), []byte("1"), 0))
	}
	_, err = tasksocket.SetUp(ipv6)
	return errors.Join(append(errs, err)...)
}

func addAddress(device string, a netip.Addr) error {
	link, err := netlink.LinkByName(device)
	if err != nil {
		return err
	}
	return netlink.AddrReplace(link, &netlink.Addr{
		IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(128, 128)}, Flags: unix.IFA_F_NODAD,
	})
}

// Listen implements Sockets.
func (w *nearWorld) Listen(_, at string, open func() (net.Listener, error)) (net.Listener, error) {
	return inherit(w.ports, at, net.FileListener, open)
}

// ListenPacket implements Sockets.
func (w *nearWorld) ListenPacket(_, _ string, open func() (net.PacketConn, error)) (net.PacketConn, error) {
	return open()
}

func (w *nearWorld) openSockets(_ context.Context, family int) (fds []int, err error) {
	if w.sandboxDown.Load() {
		return nil, unix.ECONNREFUSED
	}
	w.task.in(func() {
		for i := 0; i < 4 && err == nil; i++ {
			var fd int
			fd, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			fds = append(fds, fd)
		}
	})
	return fds, err
}

// startAgent starts an agent, which takes over from the last one, and returns that.
func (w *nearWorld) startAgent() (old *testAgent) {
	t, fenced := w.t, new(atomic.Bool)
	n, err := New(Config{
		Sockets: w, Budget: w.budget, Registry: prometheus.NewPedanticRegistry(),
		Fenced: func(string) bool { return fenced.Load() },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.proxy.limits = patientLimits
	old, w.testAgent = w.testAgent, &testAgent{wholeNode: &wholeNode{Netstack: n, self: addr(node1)}}
	w.publish(PortBackend{Addr: addr(nearTask), Addr6: addr(nearTask6)})
	w.attach()
	if old != nil {
		theirs, own := socketPair(t)
		h, _ := old.HandOver(theirs)
		n.TakeOver(h, []*net.UnixConn{own})
		w.fenced.Store(true)
	}
	w.fenced = fenced
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(ctx) })
	w.stop = func() { cancel(); running.Wait() }
	t.Cleanup(w.stop)
	<-n.proxy.begun
	return old
}

func (w *nearWorld) attach() {
	cfg := LinkConfig{
		TaskID: "near", NetworkID: "a", Addrs: addrs(nearTask, nearTask6), Kind: w.kind, MAC: w.task.mac,
		MTU: DefaultMTU, Flows: w.flows,
	}
	if w.kernel {
		cfg.Sockets = tasksocket.Source{Support: tasksocket.Available, Open: w.openSockets}
	}
	raw, err := w.task.file.SyscallConn()
	if err == nil {
		err = raw.Control(func(old uintptr) {
			fd, _ := unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 3)
			cfg.File = os.NewFile(uintptr(fd), "link")
		})
	}
	if err == nil {
		w.link, err = w.Attach(cfg)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *nearWorld) publish(backends ...PortBackend) {
	tables := vipTables(on(3))
	tables.Services = map[netip.Addr]string{addr(nearTask): "web"}
	tables.Ports = []Port{
		{Protocol: "tcp", Port: hostPort, Target: 80, Host: true, Backends: backends},
		{Protocol: "tcp", Port: meshedPort, Target: 80, Backends: backends},
	}
	w.set(tables)
}

// dial connects from an address of the host to a port at that address.
func (w *nearWorld) dial(from netip.Addr, port uint16) *net.TCPConn {
	w.t.Helper()
	c, err := net.DialTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0)),
		net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, port)))
	return w.keep(c, err).(*net.TCPConn)
}

// dialSite connects as the proxy of sites does.
func (w *nearWorld) dialSite() net.Conn {
	w.t.Helper()
	return w.keep(w.DialTask(w.t.Context(), netip.Addr{}, netip.AddrPortFrom(addr(nearTask), 80)))
}

// accept returns the task's end of the next connection.
func (w *nearWorld) accept() *net.TCPConn {
	w.t.Helper()
	_ = w.server.SetDeadline(time.Now().Add(time.Minute))
	return w.keep(w.server.Accept()).(*net.TCPConn)
}

func (w *nearWorld) keep(c net.Conn, err error) net.Conn {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

// nearPair is a connection to the task, with both its ends.
type nearPair struct {
	client net.Conn
	task   *net.TCPConn
}

// connectBoth returns a connection of the host-mode port, and one of a site.
func (w *nearWorld) connectBoth() []nearPair {
	w.t.Helper()
	pairs := []nearPair{{w.dial(outwardAddr, hostPort), w.accept()}, {w.dialSite(), w.accept()}}
	for _, p := range pairs {
		wantPassage(w.t, p.client, p.task) // the node has the connection now
	}
	w.wantKernelConns(len(pairs))
	return pairs
}

// wantKernelConns checks the number of connections through kernel sockets, which is 0 on the other path.
func (w *nearWorld) wantKernelConns(want int) {
	w.t.Helper()
	if !w.kernel {
		want = 0
	}
	if got := len(w.proxy.live.Load().kernel.list()); got != want {
		w.t.Errorf("%d connections have kernel sockets, want %d", got, want)
	}
}

func (w *nearWorld) sysctl(name, value string) {
	w.task.in(func() {
		if err := os.WriteFile(tasksocket.SysctlPath(name), []byte(value), 0); err != nil {
			w.t.Error(err)
		}
	})
}

// wantPassage sends a byte, and wants it to arrive.
func wantPassage(t *testing.T, from, to net.Conn) {
	t.Helper()
	if _, err := from.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if _, err := to.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

func reuseAddr(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
}
