package netstack

import (
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Only a full super-packet for a task is left to another goroutine, and what its connection sends behind it.
func TestBacklogOfTheStack(t *testing.T) {
	task, node := netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("100.127.0.2")
	const full = fullSuperPacket + 1000
	room, written := make(chan struct{}), make(chan int, 8)
	l := &stackLink{
		isTask: func(a netip.Addr) bool { return a == task },
		out: func(pkts []packet.Packet) {
			n := len(pkts[0].IP) - header.IPv4MinimumSize
			if n == full && packet.Dst(pkts[0].IP) == task {
				<-room
			}
			written <- n
		},
	}
	send := func(connection uint32, to netip.Addr, n int) {
		pb := stack.NewPacketBuffer(stack.PacketBufferOptions{
			ReserveHeaderBytes: header.IPv4MinimumSize, Payload: buffer.MakeWithData(make([]byte, n)),
		})
		pb.Hash = connection
		copy(pb.NetworkHeader().Push(header.IPv4MinimumSize), packet.AppendHeader(nil, node, to, unix.IPPROTO_TCP, n))
		var list stack.PacketBufferList
		list.PushBack(pb)
		defer list.DecRef()
		if _, err := l.WritePackets(list); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want ...int) {
		t.Helper()
		var got []int
		for len(written) > 0 {
			got = append(got, <-written)
		}
		if !slices.Equal(got, want) {
			t.Errorf("packets of %v bytes were written, want %v", got, want)
		}
	}
	send(1, task, 10)
	send(1, task, full)
	send(1, task, 20)
	send(2, task, 30)
	send(1, node, full)
	expect(10, 30, full)
	close(room)
	l.Wait()
	expect(full, 20)
	send(1, task, 40)
	expect(40)
}
