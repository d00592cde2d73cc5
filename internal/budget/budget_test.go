package budget

import (
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

const (
	size = 128 << 20
	unit = 128 << 10
)

func client(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, byte(i >> 8), byte(i)}) }

// claim is a unit of the service "s" for a client.
func claim(from netip.Addr) Claim { return Claim{Service: "s", Client: from, Bytes: unit} }

func preferred(c Claim) Claim {
	c.Preferred = true
	return c
}

// fill admits a claim until it is refused, and returns the sum of what it has got.
func fill(b *Account, c Claim) Claim {
	got := Claim{Service: c.Service, Client: c.Client}
	for b.Admit(c) {
		got.Bytes += c.Bytes
		got.Files += c.Files
	}
	return got
}

// crowd admits a claim for one new client after the other, and returns how many got it.
func crowd(b *Account, c Claim) (clients int) {
	for c.Client = client(0); b.Admit(c); c.Client = client(clients) {
		clients++
	}
	return clients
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
		first := fill(b, claim(client(0))).Bytes
		if first < size/2 || first > size*2/3 {
			t.Errorf("the first client has got %d MiB", first>>20)
		}
		for i := 1; i < greedy; i++ {
			fill(b, claim(client(i)))
		}
		if got := fill(b, claim(client(greedy))).Bytes; got < 4*unit {
			t.Errorf("after %d greedy clients, the next has got %d KiB", greedy, got>>10)
		}
	}
}

// Each service in turn takes all that it gets, with many clients or with one that they share.
func TestFullServicesLeaveRoom(t *testing.T) {
	const connection, files = 16 << 10, 8192
	for name, tc := range map[string]struct {
		claim Claim
		all   int // claims that the whole budget has room for
		cause Cause
	}{
		"memory": {Claim{Bytes: connection}, size / connection, NoMemory},
		"files":  {Claim{Bytes: 1, Files: 1}, files - files/ownFileShare, NoFiles},
	} {
		b, left := New(size).WithFileLimit(files), tc.all
		for _, service := range []string{"first", "second", "third"} {
			tc.claim.Service = service
			got := crowd(b, tc.claim)
			if got < left/2 || got > left*7/8 {
				t.Errorf("%s: the %s service has got %d of %d", name, service, got, left)
			}
			if lack := b.Lack(tc.claim); lack != tc.cause {
				t.Errorf("%s: the %s service lacks %q", name, service, lack)
			}
			left -= got
		}
	}
}

func TestClientHasAShareOfEachService(t *testing.T) {
	b, balancer := New(size), claim(client(0))
	fill(b, balancer)
	if lack := b.Lack(balancer); lack != ClientShare {
		t.Errorf("the client lacks %q", lack)
	}
	balancer.Service = "other"
	if got := fill(b, balancer).Bytes; got < size/8 {
		t.Errorf("with another service, the client gets %d KiB", got>>10)
	}
	fill(b, preferred(balancer))
	if lack := b.Lack(preferred(balancer)); lack != NoMemory {
		t.Errorf("a preferred client lacks %q", lack)
	}
}

func TestFilesThatAreSetAside(t *testing.T) {
	b, socket := New(size).WithFileLimit(20_000), Claim{Service: "s", Files: 1}
	b.SetAside(16_384)
	if got := crowd(b, socket); got < 2000 || got > 20_000-16_384 {
		t.Errorf("%d connections fit beside the listeners", got)
	}
	if !b.Admit(claim(client(0))) {
		t.Error("a claim without descriptors is refused")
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
		fill(b, claim(netip.MustParseAddr(tc.a)))
		if admitted := b.Admit(claim(netip.MustParseAddr(tc.b))); admitted == tc.same {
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
	if fill(b, claim(client(0))).Bytes == 0 || fill(b, preferred(claim(client(0)))).Bytes == 0 {
		t.Error("want new work after growth has ended, and more for that work after new work has")
	}
	if !b.Admit(claim(client(1))) {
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
	grown := b.Grow(0, unit, unit)
	var got []Claim
	for i := range 1000 {
		c := Claim{Service: strconv.Itoa(i % 7), Client: client(i), Bytes: unit, Files: 1}
		got = append(got, fill(b, c), fill(b, preferred(c)))
	}
	if used := b.State().Used; used > size || used < size*7/8 {
		t.Errorf("%d of %d bytes are in use", used, size)
	}
	before, after := Claim{Bytes: size, Files: 1}, Claim{Service: "s", Bytes: 1}
	b.Charge(before)
	b.Replace(before, after)
	for _, c := range append(got, after) {
		b.Release(c)
	}
	b.Shrink(grown)
	if b.used != (amount{}) || b.grown != 0 || len(b.clients)+len(b.services) != 0 {
		t.Errorf("left are %+v, %d of growth, %d clients and %d services", b.used, b.grown, len(b.clients),
			len(b.services))
	}
}

func TestRefusalShowsForAMinute(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		b, all := New(size), Claim{Service: "s", Client: client(1), Bytes: size}
		b.Grow(0, size, size)
		b.Lack(all)
		if b.State().Refusing || len(b.Changed()) > 0 {
			t.Error("a lack of growth, or a question, counts as a refusal")
		}
		b.Admit(all)
		want := Report{Size: size, Refusals: 1, Refusing: true}
		want.Shortages = []Shortage{{Service: "s", Cause: NoMemory, Count: 1, Client: ClientOf(client(1))}}
		if got := b.State(); !reflect.DeepEqual(got, want) || len(b.Changed()) == 0 {
			t.Errorf("got %+v, want %+v and a signal", got, want)
		}
		<-time.After(shortageGap)
		if got := b.State(); got.Refusing || len(got.Shortages) > 0 {
			t.Error("the refusal still shows")
		}
	})
}

func TestDropsShowIfTheyPersist(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		b := New(size)
		for i, step := range []struct {
			after time.Duration
			shown uint64
		}{{0, 0}, {persistence / 2, 0}, {persistence / 2, 15}, {shortageGap - 1, 20}, {shortageGap, 0}} {
			<-time.After(step.after)
			b.Drop("s", UDPBurst, 5)
			var want []Shortage
			if step.shown > 0 {
				want = []Shortage{{Service: "s", Cause: UDPBurst, Count: step.shown}}
			}
			if got := b.State(); !slices.Equal(got.Shortages, want) || got.Refusing || got.Refusals > 0 {
				t.Errorf("step %d: got %+v, want %+v", i, got, want)
			}
		}
		if got := b.Total(UDPBurst); got != 25 {
			t.Errorf("the total is %d", got)
		}
	})
}
