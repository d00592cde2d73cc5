package device

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// TestPadding: both devices make datagrams of the same size from a packet, also around and beyond the MTU.
func TestPadding(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		for _, s := range []*side{a, b} {
			if s.ours != nil {
				s.ours.EnlargeBuffers(maxPacket)
			}
		}
		b.send("new buffers") // readers and receivers take them after a packet
		a.send("new buffers")
		a.expect("new buffers")
		b.expect("new buffers")
		a.take()
		b.take()
		const mtu = tuntest.DefaultMTU
		for _, around := range []int{40, mtu, 2 * mtu, maxPacket - 20} {
			for size := around - 20; size <= around+20; size++ {
				text := strings.Repeat("x", size-20)
				a.send(text)
				b.send(text)
				a.expect(text)
				b.expect(text)
				fromA, fromB := len(a.take()[0].data), len(b.take()[0].data)
				if fromA != fromB {
					t.Fatalf("a packet of %d bytes takes %d from a, and %d from b", size, fromA, fromB)
				}
			}
		}
	})
}

// TestTransportMessages: reordered messages arrive, each once; forged ones do not, and use up no counter.
func TestTransportMessages(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.losing(everything)
		a.send("1", "2", "3")
		sent := a.take()
		for at := range sent[1].data {
			b.inject(flipped(sent[1].data, at), sent[1].data[:at])
		}
		a.inject(sent[1].data) // reflected
		a.expect()
		b.expect()
		for _, i := range []int{2, 0, 2, 1, 0, 1} {
			b.inject(sent[i].data)
		}
		b.expect("3", "1", "2")
	})
}

// TestReplayWindow: a message that thousands of later ones have overtaken is refused.
func TestReplayWindow(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.losing(everything)
		for i := range 9000 {
			a.send(fmt.Sprint(i))
		}
		sent := a.take()
		b.inject(sent[8999].data, sent[0].data, sent[2000].data)
		b.expect("8999", "2000")
	})
}

// TestInnerPackets: a peer's packet is dropped if its source is not the peer's, or its header does not fit it.
func TestInnerPackets(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		from, to := innerAddr(a.index), innerAddr(b.index)
		withLength := func(n uint16) []byte {
			packet := ipv4(from, to, "wrong length")
			binary.BigEndian.PutUint16(packet[2:], n)
			return packet
		}
		for _, packet := range [][]byte{
			ipv4(innerAddr(7), to, "foreign"), ipv4(from, innerAddr(7), "for nobody"), withLength(19), withLength(33),
			ipv4(from, to, "")[:19], ipv4(from, to, "valid"),
		} {
			a.tun.Outbound <- packet
			synctest.Wait()
		}
		b.expect("valid")
	})
}

func TestIPv6(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		addr := func(s *side) netip.Addr { return netip.MustParseAddr(fmt.Sprintf("fd00:%d::1", s.index)) }
		for _, s := range []*side{a, b} {
			prefix := netip.PrefixFrom(addr(s.other), 64)
			if s.ours != nil {
				must(t, s.ours.SetPeer(s.other.public, PeerConfig{AllowedIPs: []netip.Prefix{prefix}}))
			} else {
				must(t, s.module.IpcSet(fmt.Sprintf("public_key=%x\nallowed_ip=%s\n", s.other.public[:], prefix)))
			}
		}
		packet := func(from netip.Addr, length byte) []byte {
			return slices.Concat([]byte{0: 0x60, 5: length, 7: 0}, from.AsSlice(), addr(b).AsSlice(), []byte("abc"))
		}
		for _, p := range [][]byte{packet(addr(b), 3), packet(addr(a), 9), packet(addr(a), 3)} {
			a.tun.Outbound <- p
			synctest.Wait()
		}
		b.expect(string(packet(addr(a), 3)[20:]))
	})
}

// TestRekeyByCount: either side renews a session in which it has sent 2⁶⁰ messages, and none is sent with a counter
// beyond the limit.
func TestRekeyByCount(t *testing.T) {
	for ours, role := range []string{"initiator", "responder"} {
		for _, c := range []struct {
			name    string
			counter uint64 // of the next message
			want    string
		}{
			{"before the limit", wg.RekeyAfterMessages - 1, "data@11"},
			{"time to renew", wg.RekeyAfterMessages, "data@11 initiation@11 keepalive@11"},
			{"the last counter", wg.RejectAfterMessages - 1, "data@11 initiation@11 keepalive@11"},
			{"none left", wg.RejectAfterMessages, "initiation@11 data@11"},
		} {
			t.Run(role+"/"+c.name, func(t *testing.T) {
				bubbletest.Test(t, func(t *testing.T) {
					a, b := newLink(t, ours)
					a.connect()
					s := []*side{a, b}[ours]
					s.peer.session().counter.Store(c.counter)
					s.send("hello")
					s.other.expect("hello")
					s.expectSent(c.want)
				})
			})
		}
	}
}

func TestReserve(t *testing.T) {
	var s session
	s.counter.Store(wg.RejectAfterMessages - 5)
	if first, ok := s.reserve(3); !ok || first != wg.RejectAfterMessages-5 {
		t.Errorf("3 of 5 counters: %d, %t", first, ok)
	}
	for _, n := range []int{3, 1, 1 << 14} {
		if _, ok := s.reserve(n); ok {
			t.Errorf("%d counters beyond the limit", n)
		}
	}
}

// TestPreviousSession: messages of the session before the current one still arrive, older ones do not.
func TestPreviousSession(t *testing.T) {
	inBothRoles(t, func(t *testing.T, a, b *side) {
		a.connect()
		a.losing(everything)
		a.send("late", "too late")
		b.send("late", "too late")
		fromA, fromB := a.take(), b.take()
		a.losing(nil)
		for i, want := range [][]string{{"late"}, nil} {
			if a.ours != nil {
				must(t, a.peer.SendHandshakeInitiation(false))
			} else {
				must(t, a.module.LookupPeer(b.public).SendHandshakeInitiation(false))
			}
			synctest.Wait()
			b.inject(fromA[i].data)
			a.inject(fromB[i].data)
			a.expect(want...)
			b.expect(want...)
			a.until(17 * time.Second)
		}
	})
}

// TestLargerPackets: the first packet that is larger than the buffers is lost, and makes them grow.
func TestLargerPackets(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 1)
		a.connect()
		large := strings.Repeat("x", 4000)
		a.send(large+"1", large+"2")
		b.expect(large + "2")
	})
}
