package tasknet

import (
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
)

// fragmentIDs numbers the IPv4 datagrams that gVisor fragments. It marks them "don't fragment" and gives all the ID 0,
// so a receiver would join fragments of different ones. Safe for concurrent use.
type fragmentIDs struct {
	// turn is full from a datagram's first fragment to its last, because nothing else says to which one they belong.
	turn chan struct{}
	last atomic.Uint32
}

// number sets the ID of such a fragment, and leaves any other packet alone.
func (f *fragmentIDs) number(pb *stack.PacketBuffer) {
	ip := header.IPv4(pb.NetworkHeader().Slice())
	if pb.NetworkProtocolNumber != header.IPv4ProtocolNumber || len(ip) < header.IPv4MinimumSize {
		return
	}
	offset, more := ip.FragmentOffset(), ip.More()
	if ip.Flags()&header.IPv4FlagDontFragment == 0 || (offset == 0 && !more) {
		return
	}

	if offset == 0 {
		select {
		case f.turn <- struct{}{}:
		case <-time.After(time.Second): // a raw socket has sent no last fragment
		}
		f.last.Add(1)
	}

	ip.SetID(uint16(f.last.Load()))
	ip.SetFlagsFragmentOffset(ip.Flags()&^header.IPv4FlagDontFragment, offset)
	ip.SetChecksum(0)
	ip.SetChecksum(^ip.CalculateChecksum())

	if !more {
		select {
		case <-f.turn:
		default:
		}
	}
}
