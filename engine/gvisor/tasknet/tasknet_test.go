package tasknet

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/packet"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// The test binary is also the sandbox. There is no check for leaks: a Network lives as long as its process.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "sandbox" {
		fmt.Fprintln(os.Stderr, sandbox.Main(os.Args[2:]))
		os.Exit(1)
	}
	lingerTime, lingerPause = time.Minute, time.Minute // on a busy machine, every peer is a slow one
	os.Exit(m.Run())
}

var (
	task4, task6 = netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")
	peer4, peer6 = netip.MustParseAddr("10.0.0.3"), netip.MustParseAddr("fd00::3")
)

func device(v4, v6 netip.Addr) sandbox.DeviceSpec {
	return sandbox.DeviceSpec{
		Name: "eth0", NetworkID: "n", MTU: 1400,
		Addrs: []netip.Prefix{netip.PrefixFrom(v4, 24), netip.PrefixFrom(v6, 64)},
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	polltest.Eventually(t, time.Minute, "the network", check)
}

// startSandbox returns the directory of a sandbox of pairs.
func startSandbox(t *testing.T) string {
	dir := t.TempDir()
	cmd := exec.Command("/proc/self/exe", "sandbox", sandbox.PairsArg, dir)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(0, sandbox.Spec{Devices: []sandbox.DeviceSpec{device(task4, task6)}}.Write(dir))(t)
	must(0, cmd.Start())(t)
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return dir
}

// own returns a descriptor that outlives its file.
func own(t *testing.T, f *os.File) int {
	defer f.Close()
	return must(unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 3))(t)
}

func attach(t *testing.T, c Config) *Network {
	return must(Attach(stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol, ipv6.NewProtocol},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol, udp.NewProtocol},
		HandleLocal:        true,
	}), c))(t)
}

// world is a task behind its sandbox.
type world struct {
	dir  string
	task *Network
	node *sandbox.Handover
}

func newWorld(t *testing.T) world {
	w := world{dir: startSandbox(t)}
	ends := must(sandbox.TakeEnds(t.Context(), w.dir))(t)
	w.task = attach(t, Config{
		Devices: []Device{{ends.Devices[0].DeviceSpec, own(t, ends.Devices[0].File)}},
		DNSUDP:  own(t, ends.DNSUDP), DNSTCP: own(t, ends.DNSTCP), Requests: own(t, ends.Requests),
	})
	w.node = must(sandbox.RequestHandover(t.Context(), w.dir))(t)
	t.Cleanup(func() { _ = w.node.Close() })
	return w
}

// peer returns a stack at the node's end of the device.
func (w world) peer(t *testing.T) *Network {
	return attach(t, Config{Devices: []Device{{device(peer4, peer6), own(t, w.node.Devices[0].File)}}})
}

func full(a netip.Addr, port uint16) tcpip.FullAddress {
	return tcpip.FullAddress{Addr: a, Port: port}
}

// connect returns both ends of a connection from the peer to the task.
func (w world) connect(t *testing.T, peer *Network, to netip.Addr) (client, server net.Conn) {
	ln := must(gonet.ListenTCP(w.task.stack, full(to, 80), protocol(to)))(t)
	t.Cleanup(func() { _ = ln.Close() })
	client = must(gonet.DialContextTCP(t.Context(), peer.stack, full(to, 80), protocol(to)))(t)
	_ = client.SetDeadline(time.Now().Add(time.Minute))
	return client, must(ln.Accept())(t)
}

// The node connects from a reserved address for clients whose own it cannot keep.
func TestTaskAcceptsStandIn(t *testing.T) {
	standIn := netip.MustParseAddr("254.1.2.3")
	pair := must(unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0))(t)

	taskDevice := device(task4, task6)
	taskDevice.Gateways = []netip.Addr{peer4}
	nodeDevice := device(standIn, peer6)
	nodeDevice.Gateways = []netip.Addr{standIn.Next()}

	w := world{task: attach(t, Config{Devices: []Device{{taskDevice, pair[0]}}})}
	_, server := w.connect(t, attach(t, Config{Devices: []Device{{nodeDevice, pair[1]}}}), task4)

	if got := server.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(); got != standIn {
		t.Errorf("the task sees %s, want %s", got, standIn)
	}
}

// A program may end as soon as its last write has returned.
func TestLingerDeliversAll(t *testing.T) {
	for _, to := range []netip.Addr{task4, task6} {
		w := newWorld(t)
		client, server := w.connect(t, w.peer(t), to)
		want := make([]byte, 8<<20)
		_, _ = rand.Read(want)
		go func() {
			_, _ = server.Write(want)
			_ = server.Close()
			w.task.Linger()
			w.task.stack.Close() // the sentry's end
		}()
		if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %d of %d bytes, %v", to, len(got), len(want), err)
		}
	}
}

func TestSocketsAndTraffic(t *testing.T) {
	w := newWorld(t)
	client, server := w.connect(t, w.peer(t), task4)
	at := netip.AddrPortFrom(task4, 80)
	if got := must(sandbox.Listeners(t.Context(), w.dir))(t); !slices.Equal(got, []netip.AddrPort{at}) {
		t.Errorf("listeners: %v", got)
	}
	want := []sandbox.Socket{{Local: at, Remote: client.LocalAddr().(*net.TCPAddr).AddrPort()}}
	if got := must(sandbox.Sockets(t.Context(), w.dir))(t); !slices.Equal(got, want) {
		t.Errorf("sockets: %v, want %v", got, want)
	}
	expect := func(step string, connections, waiting, unsent int) {
		t.Helper()
		eventually(t, func() error {
			got, err := sandbox.ReadTraffic(t.Context(), w.dir)
			if err == nil && (got.Connections != connections || got.Waiting != waiting || got.Unsent != unsent) {
				err = fmt.Errorf("%s: %v", step, got)
			}
			return err
		})
	}
	pass := func(from, to net.Conn) {
		must(from.Write([]byte{1}))(t)
		must(to.Read(make([]byte, 1)))(t)
	}
	pass(client, server)
	expect("a request", 1, 1, 0)
	pass(server, client)
	expect("its answer", 1, 0, 0)
	go func() { _, _ = server.Write(make([]byte, 32<<20)) }()
	expect("an answer that the client does not read", 1, 0, 1)
	_ = client.Close()
	expect("a client that has gone", 0, 0, 0)
}

// Data waits behind a closed window even if all that was sent has arrived, and the send buffer has room.
func TestWatchSeesAClosedWindow(t *testing.T) {
	var w watch
	at := sandbox.Socket{Local: netip.AddrPortFrom(task4, 80), Remote: netip.AddrPortFrom(peer4, 1)}
	w.beginLocked(at, &activity{answered: true, next: 100, acked: 1})
	for _, window := range []uint16{1000, 0, 1000} {
		ip := header.IPv4(make([]byte, header.IPv4MinimumSize+header.TCPMinimumSize))
		ip.Encode(&header.IPv4Fields{TotalLength: uint16(len(ip)), TTL: 64, Protocol: uint8(header.TCPProtocolNumber),
			SrcAddr: peer4, DstAddr: task4})
		header.TCP(ip.Payload()).Encode(&header.TCPFields{SrcPort: 1, DstPort: 80, AckNum: 100,
			DataOffset: header.TCPMinimumSize, Flags: header.TCPFlagAck, WindowSize: window})
		w.received(ip)
		if s := (sandbox.TCPSocket{Socket: at}); !w.describe(&s) || s.Unsent != (window == 0) {
			t.Errorf("with a window of %d: %+v", window, s)
		}
	}
}

func TestWatchForgets(t *testing.T) {
	w := watch{open: func() map[sandbox.Socket]*tcp.Endpoint { return nil }}
	w.mu.Lock()
	for port := range uint16(leastSweep) {
		w.beginLocked(sandbox.Socket{Remote: netip.AddrPortFrom(peer4, port)}, &activity{heard: -time.Hour})
	}
	w.mu.Unlock()
	eventually(t, func() error {
		if w.describe(&sandbox.TCPSocket{Remote: netip.AddrPortFrom(peer4, 1)}) {
			return fmt.Errorf("a connection that has ended is still watched")
		}
		return nil
	})
}

// A port is the task's, and never the machine's, also while there is no task.
func TestConnect(t *testing.T) {
	machine := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer machine.Close()
	port := machine.Addr().(*net.TCPAddr).AddrPort().Port()
	empty, w := startSandbox(t), newWorld(t)
	must(sandbox.RequestHandover(t.Context(), empty))(t).Close()
	for _, dir := range []string{empty, w.dir} {
		if _, err := sandbox.Connect(t.Context(), dir, port); !strings.Contains(fmt.Sprint(err), "connection refused") {
			t.Errorf("a port of the machine: %v", err)
		}
		if got, err := sandbox.Listeners(t.Context(), dir); len(got) > 0 || err != nil {
			t.Errorf("listeners: %v, %v", got, err)
		}
	}
	ln := must(gonet.ListenTCP(w.task.stack, full(netip.IPv6Loopback(), port), ipv6.ProtocolNumber))(t)
	client := must(sandbox.Connect(t.Context(), w.dir, port))(t)
	defer client.Close()
	server := must(ln.Accept())(t)
	must(client.Write([]byte("question")))(t)
	must(0, client.(*net.UnixConn).CloseWrite())(t)
	must(server.Write(append(must(io.ReadAll(server))(t), " answered"...)))(t)
	_ = server.Close()
	if got := string(must(io.ReadAll(client))(t)); got != "question answered" {
		t.Errorf("got %q", got)
	}
}

// The task reaches the node at 127.0.0.11, although it has a name server of its own.
func TestDNS(t *testing.T) {
	w := newWorld(t)
	everywhere := tcpip.FullAddress{Port: 53}
	defer must(gonet.DialUDP(w.task.stack, &everywhere, nil, ipv4.ProtocolNumber))(t).Close()
	defer must(gonet.ListenTCP(w.task.stack, everywhere, ipv6.ProtocolNumber))(t).Close()

	packets, streams, err := w.node.DNS()
	must(0, err)(t)
	defer packets.Close()
	defer streams.Close()
	server, b := full(netip.MustParseAddr(sandbox.DNSAddr), 53), make([]byte, 4096)

	client := must(gonet.DialUDP(w.task.stack, nil, &server, ipv4.ProtocolNumber))(t)
	must(client.Write([]byte("query")))(t)
	n, from, err := packets.ReadFrom(b)
	must(0, err)(t)
	must(packets.WriteTo(append(b[:n], " answered"...), from))(t)
	if got := string(b[:must(client.Read(b))(t)]); got != "query answered" {
		t.Errorf("over UDP: %q", got)
	}

	stream := must(gonet.DialContextTCP(t.Context(), w.task.stack, server, ipv4.ProtocolNumber))(t)
	must(stream.Write([]byte("\x00\x01a\x00\x01b")))(t) // two queries at once
	for _, query := range []string{"\x00\x01a", "\x00\x01b"} {
		c, reply := must(streams.Accept())(t), append([]byte{0xff, 0xff}, make([]byte, 0xffff)...)
		if got := string(must(io.ReadAll(c))(t)); got != query {
			t.Errorf("the node got %q, want %q", got, query)
		}
		must(c.Write(reply))(t)
		must(io.ReadFull(stream, reply))(t)
	}
}

// The node asks a task's name servers from the task's own stack.
func TestDial(t *testing.T) {
	w := newWorld(t)
	peer, at := w.peer(t), full(peer4, 53)
	packets := must(gonet.DialUDP(peer.stack, &at, nil, ipv4.ProtocolNumber))(t)
	defer packets.Close()
	streams := must(gonet.ListenTCP(peer.stack, at, ipv4.ProtocolNumber))(t)
	defer streams.Close()
	b := make([]byte, 512)

	client := must(w.node.Dial(t.Context(), "udp", netip.AddrPortFrom(peer4, 53)))(t)
	must(client.Write([]byte("query")))(t)
	n, from, err := packets.ReadFrom(b)
	must(0, err)(t)
	if got := from.(*net.UDPAddr).AddrPort().Addr(); string(b[:n]) != "query" || got != task4 {
		t.Errorf("the server got %q from %s", b[:n], got)
	}
	must(packets.WriteTo([]byte("one"), from))(t)
	must(packets.WriteTo([]byte("two"), from))(t)
	for _, want := range []string{"one", "two"} {
		if got := string(b[:must(client.Read(b))(t)]); got != want {
			t.Errorf("the node got the datagram %q, want %q", got, want)
		}
	}

	sockets := len(w.task.stack.RegisteredEndpoints())
	must(0, client.Close())(t)
	eventually(t, func() error {
		if len(w.task.stack.RegisteredEndpoints()) >= sockets {
			return fmt.Errorf("the socket is still open")
		}
		return nil
	})

	stream := must(w.node.Dial(t.Context(), "tcp", netip.AddrPortFrom(peer4, 53)))(t)
	must(stream.Write([]byte("query")))(t)
	must(0, stream.Close())(t)
	if got := string(must(io.ReadAll(must(streams.Accept())(t)))(t)); got != "query" {
		t.Errorf("over TCP, the server got %q", got)
	}
}

// Tasks on other nodes, and in the machine's kernel, may send several datagrams as one packet.
func TestDatagramsInOnePacket(t *testing.T) {
	w := newWorld(t)
	c := must(gonet.DialUDP(w.task.stack, new(full(task4, 9)), nil, ipv4.ProtocolNumber))(t)
	datagrams := []string{strings.Repeat("a", 500), strings.Repeat("b", 500), "c"}
	p, _ := packet.NewUDP(netip.AddrPortFrom(peer4, 9), netip.AddrPortFrom(task4, 9),
		[]byte(strings.Join(datagrams, "")))
	defer p.Release()
	frame := make([]byte, packet.VnetLen)
	new(packet.VnetHeader{
		Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, GSOType: unix.VIRTIO_NET_HDR_GSO_UDP_L4, GSOSize: 500,
		CsumStart: 20, CsumOffset: 6,
	}).Encode(frame)
	must(w.node.Devices[0].File.Write(append(frame, p.IP...)))(t)
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	for _, want := range datagrams {
		if b := make([]byte, 2000); string(b[:must(c.Read(b))(t)]) != want {
			t.Errorf("got %q, want %q", b, want)
		}
	}
}

// While the node restarts, nobody reads.
func TestSenderDoesNotWaitForTheNode(t *testing.T) {
	w := newWorld(t)
	c := must(gonet.DialUDP(w.task.stack, nil, new(full(peer4, 9)), ipv4.ProtocolNumber))(t)
	for range 100_000 { // with a pause for each, that would exceed the test's timeout
		must(c.Write(make([]byte, 1000)))(t)
	}
}

func TestOneTaskAtATime(t *testing.T) {
	dir := startSandbox(t)
	first := must(sandbox.TakeEnds(t.Context(), dir))(t)
	if _, err := sandbox.TakeEnds(t.Context(), dir); !strings.Contains(fmt.Sprint(err), "another container") {
		t.Errorf("a second task: %v", err)
	}
	_, _ = first.Requests.Close(), first.Close()
	eventually(t, func() error { // a test beside this one may be forking with the descriptor
		_, err := sandbox.TakeEnds(t.Context(), dir)
		return err
	})
}

func TestLeaveNetwork(t *testing.T) {
	w := newWorld(t)
	must(0, sandbox.RemoveDevice(t.Context(), w.dir, "n"))(t)
	_ = w.node.Close()
	eventually(t, func() error {
		if devices := w.task.stack.NICInfo(); len(devices) != 1 {
			return fmt.Errorf("%d devices", len(devices))
		}
		return nil
	})
}
