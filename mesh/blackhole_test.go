package mesh

import (
	"io"
	"log/slog"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// batchDevice returns packets in batches, as package netstack does, and keeps what is written to it.
type batchDevice struct {
	out    chan [][]byte
	events chan tun.Event
	got    chan []byte
	closed chan struct{}
	once   sync.Once
}

func newBatchDevice() *batchDevice {
	return &batchDevice{
		out:    make(chan [][]byte),
		events: make(chan tun.Event),
		got:    make(chan []byte, 1024),
		closed: make(chan struct{}),
	}
}

func (d *batchDevice) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	select {
	case batch := <-d.out:
		for i, p := range batch {
			sizes[i] = copy(bufs[i][offset:], p)
		}
		return len(batch), nil
	case <-d.closed:
		return 0, os.ErrClosed
	}
}

func (d *batchDevice) Write(bufs [][]byte, offset int) (int, error) {
	for _, b := range bufs {
		select {
		case d.got <- append([]byte(nil), b[offset:]...):
		case <-d.closed:
			return 0, os.ErrClosed
		}
	}
	return len(bufs), nil
}

func (d *batchDevice) File() *os.File           { return nil }
func (d *batchDevice) MTU() (int, error)        { return 1420, nil }
func (d *batchDevice) Name() (string, error)    { return "batches", nil }
func (d *batchDevice) Events() <-chan tun.Event { return d.events }
func (d *batchDevice) BatchSize() int           { return 128 }
func (d *batchDevice) Close() error {
	d.once.Do(func() { close(d.closed); close(d.events) })
	return nil
}

// TestW1BlackholedPeer: a peer is cut off, and has no session any more, because this node's key has changed meanwhile.
// Packets that are sent to it at full speed take little memory, and the other peer still gets its packets.
func TestW1BlackholedPeer(t *testing.T) {
	network := meshtest.NewNetwork()
	at := func(i int) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 51820)
	}
	dev := newBatchDevice()
	key, err := NewKey()
	must(t, err)
	self := &node{key: key, addr: netip.AddrFrom4([4]byte{100, 127, 0, 1}), log: &lockedBuffer{}}
	self.Mesh, err = New(Config{
		Key:    key,
		Listen: at(1),
		Device: dev,
		Bind:   network.Bind(at(1)),
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	must(t, err)
	near, lost := newNode(t, 2, at(2), network.Bind(at(2))), newNode(t, 3, at(3), network.Bind(at(3)))
	next, err := NewKey()
	must(t, err)
	me := self.peer(at(1))
	me.Next = next.Public()
	for _, n := range []*node{self, near, lost} {
		n.run(t)
	}
	must(t, self.SetPeers([]Peer{near.peer(at(2)), lost.peer(at(3))}))
	must(t, near.SetPeers([]Peer{me}))
	must(t, lost.SetPeers([]Peer{me}))

	batch := func(to *node) (out [][]byte) {
		for range dev.BatchSize() {
			out = append(out, udp4(self.addr, to.addr, string(make([]byte, 1300))))
		}
		return out
	}
	// reach sends to a peer until a packet arrives.
	reach := func(to *node) {
		t.Helper()
		for deadline := time.After(time.Minute); ; {
			select {
			case dev.out <- batch(to)[:1]:
			case <-deadline:
				t.Fatalf("%s gets no packet", to.addr)
			}
			select {
			case <-to.tun.Inbound:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	reach(near)
	reach(lost)
	network.Filter(func(from, to netip.AddrPort, _ []byte) bool { return from != at(3) && to != at(3) })
	must(t, self.SetKey(next))
	reach(near)

	before := liveHeap()
	const batches = 600
	flood := batch(lost)
	for i := range batches {
		dev.out <- flood
		if i%100 == 0 {
			reach(near)
		}
	}
	if grown := liveHeap() - before; grown > 64<<20 {
		t.Errorf("the packets for a lost peer take %d MiB", grown>>20)
	}
	sent, dropped := uint64(batches*len(flood)), self.filter.dropped.Load()
	if dropped < sent*9/10 {
		t.Errorf("of %d packets for a lost peer only %d were dropped", sent, dropped)
	}
}

// liveHeap returns the bytes in use, without those in pools.
func liveHeap() int64 {
	var m runtime.MemStats
	for range 3 {
		runtime.GC()
	}
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
