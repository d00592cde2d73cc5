package budget

import (
	"net/netip"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
)

const (
	size = 128 << 20
	unit = 128 << 10
)

func client(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, byte(i >> 8), byte(i)}) }

// fill takes units until one is refused, and returns how many bytes it has got.
func fill(take func(netip.Addr, int64) bool, from netip.Addr) (got int64) {
	for take(from, unit) {
		got += unit
	}
	return got
}

func TestForMemory(t *testing.T) {
	for memory, want := range map[uint64]int64{0: 4 << 30, 64 << 20: 32 << 20, 512 << 20: 128 << 20, 1 << 40: 1 << 38} {
		if got := ForMemory(memory).Size(); got != want {
			t.Errorf("%d bytes of memory: a budget of %d, want %d", memory, got, want)
		}
	}
}

func TestGreedyClientsLeaveRoom(t *testing.T) {
	for _, greedy := range []int{1, 2, 20} {
		b := New(size)
		first := fill(b.Admit, client(0))
		if first < size/2 || first > size*2/3 {
			t.Errorf("the first client has got %d MiB", first>>20)
		}
		for i := 1; i < greedy; i++ {
			fill(b.Admit, client(i))
		}
		if got := fill(b.Admit, client(greedy)); got < 4*unit {
			t.Errorf("after %d greedy clients, the next has got %d KiB", greedy, got>>10)
		}
	}
}

func TestOneClient(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		same bool
	}{
		{"192.0.2.1", "192.0.2.2", false},
		{"192.0.2.1", "::ffff:192.0.2.1", true},
		{"2001:db8::1", "2001:db8::ffff:2", true},
		{"2001:db8::1", "2001:db8:0:1::1", false},
		{"fe80::1%eth0", "fe80::2", true},
	} {
		b := New(size)
		fill(b.Admit, netip.MustParseAddr(tc.a))
		if admitted := b.Admit(netip.MustParseAddr(tc.b), unit); admitted == tc.same {
			t.Errorf("after %s has all it gets, %s is admitted: %t", tc.a, tc.b, admitted)
		}
	}
}

func TestPrecedence(t *testing.T) {
	b := New(size)
	var grown int64
	for n := int64(1); n > 0; grown += n {
		n = b.Grow(0, 4<<10, 8<<20)
	}
	if grown > size/2 || grown < size/2-unit {
		t.Errorf("buffers have grown by %d KiB", grown>>10)
	}
	if fill(b.Admit, client(0)) == 0 || fill(b.Extend, client(0)) == 0 {
		t.Error("want new work after growth has ended, and more for that work after new work has")
	}
	if !b.Admit(client(1), unit) {
		t.Error("another client is refused")
	}
	b.Shrink(unit)
	if n := b.Grow(0, 4<<10, 8<<20); n != 0 {
		t.Errorf("a buffer grows by %d bytes while new work is refused", n)
	}
}

func TestGrowthLeavesSomeForOthers(t *testing.T) {
	b := New(size)
	var held int64
	for n := int64(1); n > 0; held += n {
		n = b.Grow(held, 4<<10, unit)
	}
	if held != size/8 {
		t.Errorf("one buffer has grown by %d KiB", held>>10)
	}
}

func TestAllComesBack(t *testing.T) {
	b := New(size)
	grown, got := b.Grow(0, unit, unit), map[netip.Addr]int64{}
	for i := range 1000 {
		got[client(i)] = fill(b.Admit, client(i)) + fill(b.Extend, client(i))
	}
	if used := b.State().Used; used > size || used < size-8*unit {
		t.Errorf("%d of %d bytes are in use", used, size)
	}
	b.Charge(client(0), size)
	b.Release(client(0), size)
	for from, n := range got {
		b.Release(from, n)
	}
	b.Shrink(grown)
	if b.used != 0 || b.grown != 0 || len(b.clients) != 0 {
		t.Errorf("left are %d bytes, %d of growth, and %d clients", b.used, b.grown, len(b.clients))
	}
}

func TestRefusalShowsForAMinute(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		b := New(size)
		b.Grow(0, size, size)
		if b.State().Refusing || len(b.Changed()) > 0 {
			t.Error("a lack of growth counts as a refusal")
		}
		b.Admit(client(1), size)
		want := State{Size: size, Refusals: 1, Refusing: true, Refused: ClientOf(client(1))}
		if got := b.State(); got != want || len(b.Changed()) == 0 {
			t.Errorf("got %+v, want %+v and a signal", got, want)
		}
		<-time.After(refusingFor)
		if b.State().Refusing {
			t.Error("the refusal still shows")
		}
	})
}
