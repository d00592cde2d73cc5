package meshtest

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.zx2c4.com/wireguard/tun"
)

// traceLength is how many packets a trace keeps.
const traceLength = 400

// trace keeps the last packets. They are formatted only when the test needs them.
type trace struct {
	start time.Time

	mu   sync.Mutex
	last [traceLength]entry
	n    int
}

// entry is a packet.
type entry struct {
	at       time.Duration
	from, to string
	fate     fate
	datagram bool // of WireGuard; otherwise an IP packet
	size     int
	head     [80]byte
}

func (t *trace) add(e entry, packet []byte) {
	e.size = len(packet)
	copy(e.head[:], packet)
	t.mu.Lock()
	defer t.mu.Unlock()
	e.at = time.Since(t.start)
	t.last[t.n%traceLength] = e
	t.n++
}

// Trace describes the last packets, one per line: datagrams, and the packets of devices with a Tap.
func (n *Network) Trace() string {
	t := &n.trace
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	for i := max(0, t.n-traceLength); i < t.n; i++ {
		e := &t.last[i%traceLength]
		head := e.head[:min(e.size, len(e.head))]
		what := packetText(head)
		if e.datagram {
			what = datagramText(head)
		}
		fmt.Fprintf(&b, "%12s  %s → %s  %s, %d bytes  %s\n",
			e.at.Round(time.Microsecond), e.from, e.to, what, e.size, e.fate)
	}
	return b.String()
}

// datagramText describes a message of WireGuard (wireguard.com/protocol).
func datagramText(b []byte) string {
	switch {
	case len(b) < 16:
	case b[0] == 1:
		return "initiation"
	case b[0] == 2:
		return "response"
	case b[0] == 3:
		return "cookie reply"
	case b[0] == 4:
		return fmt.Sprintf("data %d", binary.LittleEndian.Uint64(b[8:]))
	}
	return "unknown"
}

// packetText describes an IP packet.
func packetText(b []byte) string {
	var src, dst netip.Addr
	var proto byte
	switch {
	case len(b) >= 20 && b[0]>>4 == 4:
		src, dst = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:]))
		proto = b[9]
		b = b[min(int(b[0]&15)*4, len(b)):]
	case len(b) >= 40 && b[0]>>4 == 6:
		src, dst = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:]))
		proto = b[6]
		b = b[40:]
	default:
		return "not an IP packet"
	}
	if proto != 6 || len(b) < 14 {
		return fmt.Sprintf("%s → %s protocol %d", src, dst, proto)
	}
	var flags strings.Builder
	for i, name := range "FSRPA" {
		if b[13]&(1<<i) != 0 {
			flags.WriteString(string(name))
		}
	}
	u16, u32 := binary.BigEndian.Uint16, binary.BigEndian.Uint32
	return fmt.Sprintf("%s:%d → %s:%d TCP %s seq %d ack %d",
		src, u16(b), dst, u16(b[2:]), flags.String(), u32(b[4:]), u32(b[8:]))
}

// Tap returns dev, and adds the packets that a mesh reads from it and writes to it to the trace, under the node's name.
func (n *Network) Tap(node string, dev tun.Device) tun.Device {
	return &tap{Device: dev, node: node, trace: &n.trace}
}

type tap struct {
	tun.Device
	node  string
	trace *trace
}

// Read implements tun.Device.
func (t *tap) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	n, err := t.Device.Read(bufs, sizes, offset)
	for i := range n {
		t.trace.add(entry{from: t.node, to: "mesh"}, bufs[i][offset:offset+sizes[i]])
	}
	return n, err
}

// Source is package device's interface for packets to send, which some devices push to the mesh.
type Source = interface {
	Fill(bufs [][]byte, sizes []int, offset int) int
}

// Push passes packets on from a device that pushes them.
func (t *tap) Push(send func(int, Source)) {
	dev, ok := t.Device.(interface{ Push(func(int, Source)) })
	if !ok {
		return
	}
	if send == nil {
		dev.Push(nil)
		return
	}
	dev.Push(func(n int, from Source) { send(n, &tapped{from, t}) })
}

type tapped struct {
	Source
	*tap
}

// Fill implements Source.
func (t *tapped) Fill(bufs [][]byte, sizes []int, offset int) int {
	n := t.Source.Fill(bufs, sizes, offset)
	for i := range n {
		t.trace.add(entry{from: t.node, to: "mesh"}, bufs[i][offset:offset+sizes[i]])
	}
	return n
}

// Write implements tun.Device.
func (t *tap) Write(bufs [][]byte, offset int) (int, error) {
	for _, b := range bufs {
		t.trace.add(entry{from: "mesh", to: t.node}, b[offset:])
	}
	return t.Device.Write(bufs, offset)
}
