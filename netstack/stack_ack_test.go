package netstack

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip/faketime"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// In a script the stack sends data (D), acknowledges a small response (a), a large one (l) or nothing new (n), or
// acknowledges on another connection with the same place in the table (o). A dot is a pause of half of ackDelay.
func TestDelayedAcks(t *testing.T) {
	task, node := netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("100.127.0.2")
	busy := strings.Repeat("Da", minAckScore) + "D"
	for name, c := range map[string]struct {
		to                   netip.Addr
		before, script, want string // all of before is sent at once
	}{
		"requests carry them":             {task, busy, "aDa.DaD..", "D.DD.."},
		"the last one is sent":            {task, busy, "aDa...", "D.a.."},
		"a later one has its whole delay": {task, busy, "a.Da...", ".D.a.."},
		"a second part ends the delays":   {task, busy, "aaDaD", "aDaD"},
		"a large response":                {task, busy, "lD", "lD"},
		"a duplicate":                     {task, busy, "nD", "nD"},
		"another connection":              {task, busy, "ao..", "o.a."},
		"to another node":                 {node, busy, "aD", "D"},
		"requests with pauses":            {task, strings.Repeat("Da..", 40), "DaD", "DaD"},
		"header and body apart":           {task, strings.Repeat("Daa", 40), "DaaD", "DaaD"},
		"Nagle's algorithm waits once":    {task, busy, "a..a" + busy + "aD", ".a.a" + busy + "aD"},
	} {
		t.Run(name, func(t *testing.T) {
			var got []byte
			l := &stackLink{
				out: func(pkts []packet.Packet) {
					got = append(got, byte(header.TCP(pkts[0].IP[header.IPv4MinimumSize:]).SourcePort()))
				},
			}
			clock := faketime.NewManualClock()
			l.acks.clock = clock
			defer l.Wait()
			var ack uint32
			for _, step := range []byte(c.before + c.script) {
				if step == '.' {
					clock.Advance(ackDelay/2 + time.Microsecond)
					got = append(got, step)
					continue
				}
				ack += map[byte]uint32{'a': 1000, 'l': maxDelayedBytes + 1}[step]
				var list stack.PacketBufferList
				list.PushBack(scriptedSegment(step, ack, node, c.to))
				_, _ = l.WritePackets(list)
				list.DecRef()
			}
			if string(got) != c.before+c.want {
				t.Errorf("sent %s, want %s", got, c.before+c.want)
			}
		})
	}
}

// scriptedSegment returns the segment for a step of TestDelayedAcks, which is its source port.
func scriptedSegment(step byte, ack uint32, from, to netip.Addr) *stack.PacketBuffer {
	var data []byte
	if step == 'D' {
		data = []byte("request")
	}
	pb := stack.NewPacketBuffer(stack.PacketBufferOptions{
		ReserveHeaderBytes: header.IPv4MinimumSize + header.TCPMinimumSize, Payload: buffer.MakeWithData(data),
	})
	pb.TransportProtocolNumber, pb.Hash = header.TCPProtocolNumber, 1
	if step == 'o' {
		pb.Hash += 1 << 20
	}
	header.TCP(pb.TransportHeader().Push(header.TCPMinimumSize)).Encode(&header.TCPFields{
		SrcPort: uint16(step), AckNum: ack, DataOffset: header.TCPMinimumSize, Flags: header.TCPFlagAck,
	})
	ip := packet.AppendHeader(nil, from, to, unix.IPPROTO_TCP, pb.Size())
	copy(pb.NetworkHeader().Push(header.IPv4MinimumSize), ip)
	return pb
}

// A task that writes header and body apart, with Nagle's algorithm, needs an acknowledgement between them. It gets that
// at once, whereas gVisor's own delay would add 40 ms to each response.
func TestResponseInTwoParts(t *testing.T) {
	oneProcessor(t)
	w := newStackWire(t, wireIPv4)
	defer w.close()
	conns := w.connectPlain()
	node, task := conns[0], conns[1]
	task.ep.SocketOptions().SetDelayOption(true)

	receive := func(c *stackConn, size int) {
		for size > 0 && w.step() {
			n, _ := c.tryRead(make([]byte, size))
			size -= n
		}
	}

	for i := range 4 * maxAckScore {
		began := w.clock.Elapsed()
		_, _ = node.Write([]byte("request"))
		receive(task, len("request"))
		_, _ = task.Write([]byte("header"))
		_, _ = task.Write([]byte("body"))
		receive(node, len("headerbody"))

		const twoRoundTrips = 4 * time.Millisecond
		if took := w.clock.Elapsed() - began; took != twoRoundTrips {
			t.Fatalf("response %d took %s, want %s", i, took, twoRoundTrips)
		}
	}
}
