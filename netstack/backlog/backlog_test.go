package backlog

import (
	"sync"
	"testing"
	"testing/synctest"

	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// numbered returns a packet with a number. released is called when nobody has it any more.
func numbered(n uint32, released func()) *stack.PacketBuffer {
	pb := stack.NewPacketBuffer(stack.PacketBufferOptions{OnRelease: released})
	pb.Hash = n
	return pb
}

// The writer ends and starts again many times on the way.
func TestEachSenderKeepsItsOrder(t *testing.T) {
	const senders, each = 4, 5000
	var q Queue
	var next [senders]uint32
	var sending, held sync.WaitGroup
	write := func(pb *stack.PacketBuffer) {
		sender, n := pb.Hash/each, pb.Hash%each
		if n != next[sender] {
			t.Errorf("sender %d: packet %d came instead of %d", sender, n, next[sender])
		}
		next[sender] = n + 1
	}
	held.Add(senders * each)
	for sender := range uint32(senders) {
		sending.Go(func() {
			for n := range uint32(each) {
				pb := numbered(sender*each+n, held.Done)
				q.Push(pb, write)
				pb.DecRef()
			}
		})
	}
	sending.Wait()
	q.Wait()
	if want := [senders]uint32{each, each, each, each}; next != want || q.Busy() {
		t.Errorf("written: %v, want %v; busy: %v", next, want, q.Busy())
	}
	held.Wait()
}

func TestFullQueueHoldsItsSenderBack(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		var q Queue
		room, pushed := make(chan struct{}), make(chan struct{}, 2*size)
		go func() {
			for n := range uint32(2 * size) {
				pb := numbered(n, nil)
				q.Push(pb, func(*stack.PacketBuffer) { <-room })
				pb.DecRef()
				pushed <- struct{}{}
			}
		}()
		synctest.Wait()
		if len(pushed) != size+1 || !q.Busy() {
			t.Errorf("%d packets were taken, want %d; busy: %v", len(pushed), size+1, q.Busy())
		}
		close(room)
		synctest.Wait()
		if len(pushed) != 2*size || q.Busy() {
			t.Errorf("then %d packets were taken, want %d; busy: %v", len(pushed), 2*size, q.Busy())
		}
	})
}
