package line

import (
	"context"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// shape sends a packet of 1,250 bytes in 100 µs, and its queue has space for 300 of them.
var shape = Shape{RTT: 30 * time.Millisecond, Rate: 100}

const size, sending = 1250, 100 * time.Microsecond

// TestDelay: a packet arrives half a round trip after it has been sent, and an idle line saves up no rate.
func TestDelay(t *testing.T) {
	q := newQueue(shape, 1)
	for _, now := range []time.Duration{0, time.Minute} {
		q.put(now, make([]byte, size))
		due := now + sending + shape.RTT/2
		if got := q.wait(now); got != due-now {
			t.Errorf("waits for %v, want %v", got, due-now)
		}
		if q.take(due-1) != nil || q.take(due) == nil || q.take(due) != nil {
			t.Errorf("the packet of %v does not arrive once, at %v", now, due)
		}
	}
}

// TestBurst: the queue keeps the first bandwidth-delay product of a burst, which arrives in order at the line's rate.
func TestBurst(t *testing.T) {
	q := newQueue(shape, 1)
	for i := range 1000 {
		data := make([]byte, size)
		data[0] = byte(i)
		if got := q.put(0, data); got != (i < 300) {
			t.Fatalf("packet %d is accepted: %v", i, got)
		}
	}
	if !q.put(sending, make([]byte, size)) || q.put(sending, make([]byte, size)) {
		t.Error("a packet that has been sent does not free the space of one")
	}
	for i := range 300 {
		due := shape.RTT/2 + time.Duration(i+1)*sending
		early := q.take(due - 1)
		data := q.take(due)
		if early != nil || data == nil || data[0] != byte(i) {
			t.Fatalf("packet %d does not arrive at %v", i, due)
		}
	}
}

// TestLoss: the given share is lost, and the seed decides which packets.
func TestLoss(t *testing.T) {
	lost := func(loss float64, seed uint64) (which []int) {
		q, data := newQueue(Shape{shape.RTT, loss, shape.Rate}, seed), make([]byte, size)
		for i := range 200_000 {
			if !q.put(time.Duration(i)*sending, data) {
				which = append(which, i)
			}
		}
		return which
	}
	for loss, want := range map[float64]int{0: 0, 0.1: 200, 1: 2000} {
		if got := len(lost(loss, 1)); got < want*8/10 || got > want*12/10 {
			t.Errorf("%v %%: %d packets are lost, want about %d", loss, got, want)
		}
	}
	if !slices.Equal(lost(1, 1), lost(1, 1)) || slices.Equal(lost(1, 1), lost(1, 2)) {
		t.Error("the losses do not follow the seed")
	}
}

// TestRun: packets cross in both directions, unchanged and in order, and UDP only until it is blocked.
func TestRun(t *testing.T) {
	var inner, outer [2]int
	for i := range inner {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err == nil {
			err = unix.SetNonblock(fds[0], true)
		}
		if err != nil {
			t.Fatal(err)
		}
		inner[i], outer[i] = fds[0], fds[1]
		defer unix.Close(outer[i])
	}
	l := between(shape, inner[0], inner[1])
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- l.Run(ctx) }()
	udp, tcp := []byte{0x45, 9: unix.IPPROTO_UDP, 27: 1}, []byte{0x45, 9: unix.IPPROTO_TCP, 39: 2}
	for _, want := range [][][]byte{{udp, tcp}, {tcp}} {
		for from := range outer {
			for _, p := range [][]byte{udp, tcp} {
				if _, err := unix.Write(outer[from], p); err != nil {
					t.Fatal(err)
				}
			}
			for _, p := range want {
				got := make([]byte, mtu)
				if n, err := unix.Read(outer[1-from], got); err != nil || !slices.Equal(got[:n], p) {
					t.Fatalf("from end %d: %x, %v, want %x", from, got[:max(n, 0)], err, p)
				}
			}
		}
		l.BlockUDP()
	}
	if err := l.Drain(ctx); err != nil {
		t.Error(err)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
