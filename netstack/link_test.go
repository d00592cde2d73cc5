package netstack

import (
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// If the kernel cannot pass on a frame, only that frame is lost. If a device fails for good, that is counted.
func TestLinkOutlivesAFrame(t *testing.T) {
	n := newFabricNode(t, node1)
	n.set(vipTables(on(3)))
	file, dev, err := netstacktest.NewTUN()
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	cfg := LinkConfig{TaskID: "t", NetworkID: "a", Addrs: []netip.Addr{addr("10.0.16.3")}, Kind: TUN, File: file}
	d, err := openDevice(&cfg, func() {})
	if err != nil {
		t.Fatal(err)
	}
	fails := []error{syscall.EINVAL, nil, syscall.EINVAL, syscall.EINVAL, nil, syscall.EIO}
	read := d.read
	d.read = func(fd uintptr) bool {
		if len(fails) > 0 && fails[0] != nil {
			d.err, fails = fails[0], fails[1:]
			return true
		}
		if !read(fd) {
			return false
		}
		fails = fails[1:]
		return true
	}
	l := &Link{cfg: cfg, f: n.fabric, dev: d, queue: &sendQueue{port: n.mesh}, done: make(chan struct{})}
	if err := n.register(l); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := dev.Send(netstacktest.Header{}, netstacktest.Ping("10.0.16.3", "10.0.16.1")); err != nil {
			t.Fatal(err)
		}
	}
	<-l.done
	if got := n.metrics.drops[dropUnreadable].Load(); got != 3 {
		t.Errorf("%d frames were unreadable, want 3", got)
	}
	if err := n.task("ends", "a", TUN, nil, "10.0.16.2").link.Close(); err != nil { // which is no failure
		t.Fatal(err)
	}
	if got := n.metrics.failedLinks.Load(); got != 1 {
		t.Errorf("%d links failed, want 1", got)
	}
}

// A veth leaves the checksum of the innermost packet partial, which may be inside a tunnel (here IP in UDP).
func TestChecksumInsideATunnel(t *testing.T) {
	n := newFabricNode(t, node1)
	n.set(vipTables(on(3), on(4)))
	a, b := n.task("a", "a", Packet, nil, "10.0.16.3"), n.task("b", "a", TUN, nil, "10.0.16.4")
	inner := netstacktest.Datagram("192.0.2.1:1000", "192.0.2.2:2000", []byte("hello"))
	want := netstacktest.Datagram("10.0.16.3:4789", "10.0.16.4:4789", inner)
	open := netstacktest.Datagram("10.0.16.3:4789", "10.0.16.4:4789", inner)
	const start = header.IPv4MinimumSize + header.UDPMinimumSize + header.IPv4MinimumSize
	netstacktest.Partial(open[header.IPv4MinimumSize+header.UDPMinimumSize:])
	a.sendHdr(netstacktest.Header{Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, CsumStart: start, CsumOffset: 6}, open)
	if _, got := b.recv(); string(got) != string(want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
}

// A fenced task neither sends nor receives, from this node or another, and goes on when the fence is lifted.
func TestFencedTask(t *testing.T) {
	n, other := newFabricNode(t, node1), newFabricNode(t, node2)
	join(t, n, other)
	n.set(vipTables(on(3), on(4), on(10)))
	other.set(vipTables(on(3), on(4), on(10)))
	db := n.task("db", "a", TUN, nil, "10.0.16.3")
	for from, client := range map[string]*testTaskLink{
		"10.0.16.4:1000":  n.task("near", "a", TUN, nil, "10.0.16.4"),
		"10.0.16.10:1000": other.task("far", "a", TUN, nil, "10.0.16.10"),
	} {
		n.fenced.Store("db")
		before := n.metrics.drops[dropFenced].Load()
		client.send(netstacktest.Datagram(from, "10.0.16.3:5432", []byte("lost")))
		n.wantDrop(dropFenced, before)
		db.send(netstacktest.Datagram("10.0.16.3:5432", from, []byte("lost")))
		n.wantDrop(dropFenced, before+1)

		n.fenced.Store("")
		client.send(netstacktest.Datagram(from, "10.0.16.3:5432", []byte("question")))
		db.send(netstacktest.Datagram("10.0.16.3:5432", from, []byte("answer")))
		for want, k := range map[string]*testTaskLink{"question": db, "answer": client} {
			if _, got := k.recv(); !strings.HasSuffix(string(got), want) {
				t.Errorf("with %s the first packet is %q, want the %s", from, got, want)
			}
		}
	}
}

// A task whose kernel is stopped loses packets, and holds up nobody who sends to it.
func TestFullPairDrops(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[1])
	d, err := openDevice(&LinkConfig{Kind: SocketPair, File: os.NewFile(uintptr(pair[0]), "pair")}, func() {})
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	for err == nil {
		err = d.writeParts(packet.VnetHeader{}, [][]byte{netstacktest.Ping("10.0.16.3", "10.0.16.2")})
	}
	if err != unix.EAGAIN {
		t.Errorf("a write to a full pair: %v", err)
	}
}
