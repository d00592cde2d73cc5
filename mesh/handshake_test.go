package mesh

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/blake2s"
	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/crypto/curve25519"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tai64n"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// party is a node that makes real handshake messages, so that the tests can tell them from forged ones.
type party struct {
	key Key
	pub PublicKey
}

// newParties returns two, the one with the smaller key first.
func newParties(t *testing.T) (a, b party) {
	t.Helper()
	for _, p := range []*party{&a, &b} {
		var err error
		if p.key, err = NewKey(); err != nil {
			t.Fatal(err)
		}
		p.pub = p.key.Public()
	}
	if bytes.Compare(a.pub[:], b.pub[:]) > 0 {
		a, b = b, a
	}
	return a, b
}

// initiation returns a handshake initiation for a peer (wireguard.com/protocol, first message).
func (p party) initiation(t *testing.T, peer PublicKey, sender uint32, at time.Time) []byte {
	t.Helper()
	msg := make([]byte, wg.MessageInitiationSize)
	msg[0] = wg.MessageInitiationType
	binary.LittleEndian.PutUint32(msg[4:], sender)
	ephemeral, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	var chain, key [blake2s.Size]byte
	hash := wg.InitialHash
	mix := func(b []byte) { hash = blake2s.Sum256(append(hash[:], b...)) }
	seal := func(secret Key, to, plain []byte) {
		shared, err := curve25519.X25519(secret[:], peer[:])
		if err != nil {
			t.Fatal(err)
		}
		wg.KDF2(&chain, &key, chain[:], shared)
		aead, err := chacha20poly1305.New(key[:])
		if err != nil {
			t.Fatal(err)
		}
		mix(aead.Seal(to[:0], make([]byte, chacha20poly1305.NonceSize), plain, hash[:]))
	}
	public := ephemeral.Public()
	copy(msg[8:], public[:])
	mix(peer[:])
	mix(public[:])
	wg.KDF1(&chain, wg.InitialChainKey[:], public[:])
	seal(ephemeral, msg[40:88], p.pub[:])
	var when tai64n.Timestamp
	binary.BigEndian.PutUint64(when[:], uint64(at.UnixNano()))
	seal(p.key, msg[88:116], when[:])
	return withMAC1(msg, peer)
}

func withMAC1(msg []byte, peer PublicKey) []byte {
	var macs wg.CookieGenerator
	macs.Init(wg.NoisePublicKey(peer))
	macs.AddMacs(msg)
	return msg
}

func isHandshake(msg []byte) bool {
	return msg[0] == wg.MessageInitiationType || msg[0] == wg.MessageResponseType
}

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// TestForgedRequestsHoldNothingUp: an attacker sends initiations from a peer's address without end: garbage with and
// without a valid mac1, valid ones of an unknown node, and recorded ones of the peer. A third node claims the address,
// too. The two nodes have a session all the same.
func TestForgedRequestsHoldNothingUp(t *testing.T) {
	t.Parallel()
	network, n, _, addrs := memoryNodes(t, 3)
	for _, x := range n {
		must(t, x.SetPeers(nil))
	}
	var mu sync.Mutex
	recorded := map[netip.AddrPort][][]byte{}
	network.Filter(func(from, to netip.AddrPort, b []byte) bool {
		if isHandshake(b) {
			mu.Lock()
			recorded[to] = append(recorded[to], bytes.Clone(b))
			mu.Unlock()
		}
		return true
	})
	unknown, _ := newParties(t)
	garbage := func() []byte {
		return append([]byte{wg.MessageInitiationType}, make([]byte, wg.MessageInitiationSize-1)...)
	}
	for i := range 2 {
		key := n[i].key.Public()
		forged := [][]byte{garbage(), withMAC1(garbage(), key), unknown.initiation(t, key, 9, time.Now())}
		go func() {
			tick := time.NewTicker(ms(20))
			defer tick.Stop()
			for {
				select {
				case <-t.Context().Done():
					return
				case <-tick.C:
				}
				mu.Lock()
				again := append(forged[:len(forged):len(forged)], recorded[addrs[i]]...)
				mu.Unlock()
				for _, msg := range again {
					network.Forge(addrs[1-i], addrs[i], msg)
				}
			}
		}()
	}
	for i := range 2 {
		must(t, n[i].SetPeers([]Peer{n[1-i].peer(addrs[1-i]), n[2].peer(addrs[1-i])}))
	}
	expect(t, n[0], n[1], udp4(n[0].addr, n[1].addr, "there"))
	expect(t, n[1], n[0], udp4(n[1].addr, n[0].addr, "back"))
}

// TestSessionsOverSlowPaths: nodes that learn of each other at about the same time soon have a session that works in
// both directions, even if packets take long. An overloaded machine is as far away as another continent.
func TestSessionsOverSlowPaths(t *testing.T) { bubbletest.Test(t, testSessionsOverSlowPaths) }

func testSessionsOverSlowPaths(t *testing.T) {
	var all sync.WaitGroup
	for _, delay := range []int{50, 100, 200, 400} {
		for _, later := range []int{0, 200, 400, 600} {
			net := meshtest.NewNetwork()
			net.Delay(ms(delay))
			at := [2]netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:1"), netip.MustParseAddrPort("192.0.2.2:1")}
			a, b := newNode(t, 1, at[0], net.Bind(at[0])), newNode(t, 2, at[1], net.Bind(at[1]))
			a.run(t)
			b.run(t)
			must(t, a.SetPeers([]Peer{b.peer(at[1])}))
			time.AfterFunc(ms(later), func() {
				if err := b.SetPeers([]Peer{a.peer(at[0])}); err != nil {
					t.Error(err)
				}
			})
			all.Go(func() { sendUntilReceived(t, a, b, fmt.Sprintf("%d ms away, %d ms later", delay, later)) })
			all.Go(func() { sendUntilReceived(t, b, a, fmt.Sprintf("%d ms away, %d ms later, back", delay, later)) })
		}
	}
	all.Wait()
}

// sendUntilReceived sends packets from a until b gets one.
func sendUntilReceived(t *testing.T, a, b *node, what string) {
	limit := time.After(2 * time.Minute)
	for {
		select {
		case a.tun.Outbound <- udp4(a.addr, b.addr, "hello"):
		case <-limit:
			t.Errorf("%s: the device accepts no packet", what)
			return
		}
		select {
		case <-b.tun.Inbound:
			go drain(t, b)
			return
		case <-time.After(ms(50)):
		case <-limit:
			t.Errorf("%s: no packet arrives\n%s", what, a.log.String())
			return
		}
	}
}

// drain receives the packets that still arrive, as any device does. Otherwise the node would block while it writes, and
// receive nothing more.
func drain(t *testing.T, n *node) {
	for {
		select {
		case <-n.tun.Inbound:
		case <-t.Context().Done():
			return
		}
	}
}
