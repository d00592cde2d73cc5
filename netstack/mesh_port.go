package netstack

import (
	"os"
	"sync"
	"sync/atomic"

	"golang.zx2c4.com/wireguard/tun"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// meshBatch is the most packets that one Write of the mesh port takes: what the mesh receives in one round of recvmmsg.
const meshBatch = 128

// meshPort is the fabric's port to the other nodes. It implements WireGuard's tun.Device for packets from them. The
// goroutine that has a packet for them sends it with the function that Push has set.
type meshPort struct {
	f      *fabric
	events chan tun.Event
	once   sync.Once
	closed chan struct{}
	send   atomic.Pointer[sendFunc] // nil: the mesh does not run
	cuts   sync.Pool                // *segmentSource
}

var _ tun.Device = (*meshPort)(nil)

// sendFunc sends up to n packets. from writes them into the given buffers, each behind offset bytes, and sets their
// sizes.
type sendFunc = func(n int, from interface {
	Fill(bufs [][]byte, sizes []int, offset int) int
})

// Push sets the mesh's function to send packets; nil means that the mesh no longer runs.
func (m *meshPort) Push(send sendFunc) {
	if send == nil {
		m.send.Store(nil)
		return
	}
	m.send.Store(&send)
}

var mergers = sync.Pool{New: func() any { return new(packet.Merger) }}

// segmentSource splits super-packets straight into the buffers in which the mesh encrypts them.
type segmentSource struct {
	packet.Splitter
	port *meshPort
	next []pkt
}

// Fill writes the next packets and segments.
func (c *segmentSource) Fill(bufs [][]byte, sizes []int, offset int) int {
	n := 0
	for n < len(bufs) {
		if !c.More() {
			if len(c.next) == 0 {
				break
			}
			c.begin(&c.next[0])
			c.next = c.next[1:]
			continue
		}
		sizes[n] = c.Next(bufs[n][offset:])
		c.port.f.metrics.toMesh.Add(uint64(sizes[n]))
		n++
	}
	c.port.f.metrics.toMeshPackets.Add(uint64(n))
	return n
}

// begin takes over a packet.
func (c *segmentSource) begin(p *pkt) {
	if mtu := c.port.limit(p); !c.Splitter.Begin(p.Take(), mtu) {
		c.port.f.drop(dropMalformed)
	}
}

// push sends a packet, or queues it if that may wait.
func (m *meshPort) push(p *pkt) {
	if p.queue != nil && p.queue.add(p) {
		return
	}
	one := [1]pkt{p.take()}
	m.sendAll(one[:])
}

// sendAll sends packets together.
func (m *meshPort) sendAll(pkts []pkt) {
	send := m.send.Load()
	if send == nil {
		for i := range pkts {
			pkts[i].Release()
			m.f.drop(dropNoMesh)
		}
		return
	}
	c := m.cuts.Get().(*segmentSource)
	c.begin(&pkts[0])
	c.next = pkts[1:]
	for c.More() || len(c.next) > 0 {
		n := len(c.next)
		if c.More() {
			n += c.Left()
		}
		(*send)(n, c)
	}
	c.next = nil
	m.cuts.Put(c)
}

// limit returns the largest size of the packets that p is cut into.
func (m *meshPort) limit(p *pkt) int {
	if p.mtu == 0 {
		return m.f.mtu
	}
	return int(p.mtu)
}

func newMeshPort(f *fabric) *meshPort {
	m := &meshPort{f: f, events: make(chan tun.Event, 1), closed: make(chan struct{})}
	m.cuts.New = func() any { return &segmentSource{port: m} }
	return m
}

// File returns nil: there is no device of the kernel.
func (m *meshPort) File() *os.File { return nil }

// MTU returns the MTU of the mesh.
func (m *meshPort) MTU() (int, error) { return m.f.mtu, nil }

// Name returns a name for logs.
func (m *meshPort) Name() (string, error) { return "meshswarm", nil }

// Events returns a channel on which nothing is sent. It is closed by Close.
func (m *meshPort) Events() <-chan tun.Event { return m.events }

// BatchSize returns the most packets of a Read or Write.
func (m *meshPort) BatchSize() int { return meshBatch }

// Close ends Read and Write.
func (m *meshPort) Close() error {
	m.once.Do(func() {
		close(m.closed)
		close(m.events)
	})
	return nil
}

// Read waits for Close: there is nothing to read.
func (m *meshPort) Read([][]byte, []int, int) (int, error) {
	<-m.closed
	return 0, os.ErrClosed
}

// Write takes packets of one node. WireGuard has checked that their sources are that node's.
func (m *meshPort) Write(bufs [][]byte, offset int) (int, error) {
	select {
	case <-m.closed:
		return 0, os.ErrClosed
	default:
	}
	g := mergers.Get().(*packet.Merger)
	defer mergers.Put(g)
	defer g.Reset()
	m.f.metrics.fromMeshPackets.Add(uint64(len(bufs)))
	for _, b := range bufs {
		m.f.metrics.fromMesh.Add(uint64(len(b) - offset))
		if !g.Add(b[offset:]) {
			m.f.drop(dropMalformed)
		}
	}
	g.Finish()
	m.f.fromMesh(g)
	return len(bufs), nil
}

// fromMesh routes the packets of a merger, all from one node.
func (f *fabric) fromMesh(m *packet.Merger) {
	t := f.tables()
	var toStack []packet.Packet // few, so there is usually nothing to allocate
	items := m.Items()
	for i := range items {
		o := &items[i]
		src, dst := packet.Src(o.IP), packet.Dst(o.IP)
		if dst == t.Self && t.Self.IsValid() {
			if !t.inMesh(src) || src == t.Self {
				f.drop(dropSource)
				continue
			}
			if o.Proto == protoProbe {
				f.paths.receive(src, dst, o.IP, &o.Info)
				continue
			}
			if !f.stackAccepts(o.IP) {
				continue
			}
			if p, ok := m.Copy(o); ok {
				f.metrics.toStack.Add(uint64(len(p.IP)))
				toStack = append(toStack, p)
			} else {
				f.drop(dropNoBuffer)
			}
			continue
		}
		e, ok := t.endpoints[src]
		if !ok || !e.isRemote(t) {
			f.drop(dropSource)
			continue
		}
		to := f.link(dst)
		switch {
		case to == nil:
			f.drop(dropNoRoute)
		case to.cfg.NetworkID != e.net.ID || e.net.Ingress:
			f.drop(dropIsolation)
		default:
			f.meshToTask(m, o, to)
		}
	}
	if len(toStack) > 0 {
		f.stack.inject(toStack)
		packet.ReleaseAll(toStack)
	}
}

// meshToTask translates a packet if it belongs to a flow to a VIP, and writes it to the task's link straight from the
// cipher's buffers.
func (f *fabric) meshToTask(m *packet.Merger, o *packet.Merged, to *Link) {
	p := packet.Packet{Vnet: o.Vnet, IP: o.IP}
	if !f.translateBack(to, &p, &o.Info) {
		return
	}
	var parts [packet.MaxParts][]byte
	to.writeParts(p.Vnet, m.Parts(o, parts[:0]), o.Size)
}
