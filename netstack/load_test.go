package netstack

import (
	"fmt"
	"net"
	"runtime"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/netstack/netstacktest"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// answer serves TCP at a task's port without any state: each segment has all that its answer needs. The answer is the
// task's address.
func (k *testTaskLink) answer() {
	for {
		_, ip, err := k.Receive(0)
		if err != nil {
			return
		}
		_, h, ok := packet.Parse(ip)
		if !ok || h.Proto != unix.IPPROTO_TCP {
			continue
		}
		client, server := tuple(k.t, ip)
		t := header.TCP(ip[h.L4:])
		data := t.Payload()
		got, ends := t.SequenceNumber()+uint32(len(data)), h.Flags&(packet.SYN|packet.FIN)
		if ends != 0 {
			got++
		}
		var said []byte
		if len(data) > 0 {
			said = []byte(server)
		}
		if len(data) > 0 || ends != 0 {
			answer := netstacktest.Segment(server, client, t.AckNumber(), got, packet.ACK|ends, said)
			_ = k.Send(netstacktest.Header{}, answer)
		}
	}
}

// A task has ten thousand connections to a service. The tables are replaced every 10 ms, and backends drain and come
// back. Each connection keeps its backend, and when all have ended nothing is left of them.
func TestTenThousandFlows(t *testing.T) {
	const flows, atOnce = 10000, 250
	n1, n2 := newFabricNode(t, node1), newFabricNode(t, node2)
	join(t, n1, n2)
	client := n1.task("c", "a", TUN, nil, "10.0.16.2")
	for i, n := range map[int]*fabricNode{3: n1, 4: n1, 10: n2, 11: n2} {
		go n.task(strconv.Itoa(i), "a", TUN, nil, fmt.Sprintf("10.0.16.%d", i)).answer()
	}
	all := []Backend{on(3), on(4), on(10), on(11)}
	n1.set(vipTables(all...))
	n2.set(vipTables(all...))
	heap := heapInUse()

	over, changed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(changed)
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-over:
				return
			case <-tick.C:
			}
			next := append([]Backend(nil), all...)
			next[i%len(next)].Draining = true
			n1.set(vipTables(next...))
			n2.set(vipTables(next...))
		}
	}()
	served := make(map[uint16]string, flows)
	// round sends a segment of each flow, and reads the answers.
	round := func(flags uint8, seq, ack uint32, data string) {
		t.Helper()
		for first := 0; first < flows; first += atOnce {
			for i := range atOnce {
				from, to := at(vip4, 2, 20000+first+i), atVIP(vip4, 80)
				client.send(netstacktest.Segment(from, to, seq, ack, flags, []byte(data)))
			}
			for range atOnce {
				_, ip := client.recv()
				_, h, _ := packet.Parse(ip)
				said := string(header.TCP(ip[h.L4:]).Payload())
				was := served[h.DstPort]
				backendChanged := was != "" && said != "" && said != was
				if packet.Src(ip) != addr(vip4) || h.SrcPort != 80 || backendChanged {
					t.Fatalf("port %d: %q of %s, it was served by %q", h.DstPort, said, packet.Src(ip), was)
				}
				if said != "" {
					served[h.DstPort] = said
				}
			}
		}
	}
	round(packet.SYN, 100, 0, "")
	for i := range uint32(2) {
		round(packet.ACK, 101+5*i, 1+15*i, "hello")
	}
	if n := n1.flows.count.Load(); n != flows || len(served) != flows {
		t.Errorf("%d flows, %d were answered, want %d", n, len(served), flows)
	}
	round(packet.ACK|packet.FIN, 111, 31, "")
	close(over)
	<-changed

	polltest.Until(t, "the last answers are there, and all flows have ended", func() bool {
		open := 0
		n1.flows.each(func(w *flow) {
			if !w.closed() {
				open++
			}
		})
		return open == 0
	})
	for end, now := n1.flows.clock.Load()+idleClosed+20, n1.flows.clock.Load(); now < end; now++ {
		n1.flows.age(now)
	}
	// The fabric's own tick may have joined in, and still be removing a flow.
	polltest.Until(t, "neither the node nor the task has a flow", func() bool {
		return n1.flows.count.Load() == 0 && client.link.flows.Load() == 0
	})
	noBuffersInUse(t)
	clear(served)
	if kept := heapInUse() - heap; kept > 4<<20 {
		t.Errorf("%d KiB are left", kept>>10)
	}
	runtime.KeepAlive(n1)
}

// Hundreds of clients of a published port leave nothing either, whether they or their backend end the connections.
func TestPublishedFlowsLeaveNothing(t *testing.T) {
	const clients = 300
	n := publishingNode(t, node1, loopback, nil)
	tables, port := vipTables(on(3)), freePort(t, "tcp")
	tables.Ports = []Port{{Protocol: "tcp", Port: port, Target: 80, Backends: []PortBackend{{Addr: addr("10.0.16.3")}}}}
	n.set(tables)
	task := (&fabricNode{fabric: n.fabric, t: t}).task("s", "a", TUN, nil, "10.0.16.3")
	go task.answer()
	polltest.Until(t, "the port is open", func() bool {
		c, err := net.Dial("tcp", net.JoinHostPort(loopback, strconv.Itoa(int(port))))
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	})
	p := n.Netstack.proxy.live.Load().publish
	listening := len(p.run.ip.RegisteredEndpoints())
	idle := func() bool { // not even in TIME-WAIT
		return p.run.admitted.Load() == 0 && len(p.run.ip.RegisteredEndpoints()) <= listening
	}
	polltest.Until(t, "no connection", idle)
	goroutines, heap := runtime.NumGoroutine(), heapInUse()

	for name, end := range map[string]func(conns []*net.TCPConn){
		"clients go":       func(conns []*net.TCPConn) { closeAll(conns) },
		"the backend goes": func([]*net.TCPConn) { n.set(vipTables()) },
	} {
		t.Run(name, func(t *testing.T) {
			n.set(tables)
			conns := make([]*net.TCPConn, clients)
			for i := range conns {
				conns[i] = dialPublished(t, port)
				if _, err := conns[i].Write([]byte("hello")); err != nil {
					t.Fatal(err)
				}
			}
			for _, c := range conns {
				if _, err := c.Read(make([]byte, 20)); err != nil {
					t.Fatal(err)
				}
			}
			if got := p.run.admitted.Load(); got != clients {
				t.Errorf("%d connections, want %d", got, clients)
			}
			end(conns)
			polltest.Until(t, "no connection", idle)
			closeAll(conns)
			noBuffersInUse(t)
			polltest.Until(t, "no goroutine more than before",
				func() bool { return runtime.NumGoroutine() <= goroutines+10 })
			if kept := heapInUse() - heap; kept > 2<<20 {
				t.Errorf("%d KiB are left", kept>>10)
			}
		})
	}
}

func closeAll(conns []*net.TCPConn) {
	for _, c := range conns {
		_ = c.Close()
	}
}

// noBuffersInUse waits until no packet has a buffer.
func noBuffersInUse(t *testing.T) {
	t.Helper()
	polltest.Until(t, "all buffers are back", func() bool { return packet.BufferBytes() == 0 })
}

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the second one frees what was in pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
