package netstack

import (
	"encoding/binary"
	"testing"

	"github.com/meshswarm/meshswarm/netstack/packet"
)

// Large packets bypass the queue, but must not overtake the small ones of their connection.
func TestStackQueueKeepsTheOrder(t *testing.T) {
	const count = 1000
	sent := make(chan uint32, count)
	q := &stackQueue{send: func(pkts []pkt) {
		if len(pkts) > sendQueueSize {
			t.Errorf("%d packets are sent at once", len(pkts))
		}
		for i := range pkts {
			sent <- binary.BigEndian.Uint32(pkts[i].IP)
			pkts[i].Release()
		}
	}}

	for i := range uint32(count) {
		size := 100
		if i%150 == 7 {
			size = packet.SmallSize + 1
		}
		numbered, _ := packet.Copy(binary.BigEndian.AppendUint32(make([]byte, 0, size), i)[:size])
		if p := (pkt{Packet: numbered}); !q.add(&p) {
			q.send([]pkt{p})
		}
	}

	for want := range uint32(count) { // the last ones need no further call
		if got := <-sent; got != want {
			t.Fatalf("packet %d is sent in place %d", got, want)
		}
	}
}
