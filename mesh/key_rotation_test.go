package mesh

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// stream sends numbered packets from a to b until stop is closed. It returns how many were sent, and how many of them
// arrived.
func stream(a, b *node, arrived *atomic.Int64, stop <-chan struct{}) (sent, got int) {
	const every = time.Millisecond // the packets of a handshake with a far peer fit into those that may wait for it
	seen, end := map[uint32]bool{}, time.After(time.Hour)
	tick := time.NewTicker(every)
	defer tick.Stop()
	ticks := tick.C
	var out chan []byte
	var next []byte
	for {
		select {
		case <-stop:
			if got == sent {
				return sent, got
			}
			stop, ticks, out, end = nil, nil, nil, time.After(2*time.Second)
		case <-ticks:
			if next == nil {
				next = udp4(a.addr, b.addr, string(binary.BigEndian.AppendUint32(nil, uint32(sent))))
				out = a.tun.Outbound
			}
		case out <- next:
			sent++
			next, out = nil, nil
		case p := <-b.tun.Inbound:
			if n := binary.BigEndian.Uint32(p[28:]); !seen[n] {
				seen[n] = true
				got++
				arrived.Add(1)
			}
			if stop == nil && got == sent {
				return sent, got
			}
		case <-end:
			return sent, got
		}
	}
}

// TestSetKey: a node changes its key twice while packets go both ways. None is lost, and the old key is useless
// afterwards.
func TestSetKey(t *testing.T) {
	for name, delay := range map[string]time.Duration{"near": 0, "far": 30 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) { changeKeys(t, delay) })
		})
	}
}

func changeKeys(t *testing.T, delay time.Duration) {
	net := meshtest.NewNetwork()
	net.Delay(delay)
	at := func(i int) netip.AddrPort { return netip.MustParseAddrPort(fmt.Sprintf("192.0.2.%d:51820", i)) }
	a, b := newNode(t, 1, at(1), net.Bind(at(1))), newNode(t, 2, at(2), net.Bind(at(2)))
	setKeys := func(key, next PublicKey) { // of a, at b
		t.Helper()
		p := a.peer(at(1))
		p.Key, p.Next = key, next
		must(t, b.SetPeers([]Peer{p}))
	}
	setKeys(a.key.Public(), PublicKey{})
	must(t, a.SetPeers([]Peer{b.peer(at(2))}))
	a.run(t)
	b.run(t)
	expect(t, a, b, udp4(a.addr, b.addr, "\xff\xff\xff\xff"))
	expect(t, b, a, udp4(b.addr, a.addr, "\xff\xff\xff\xff"))

	var arrived atomic.Int64
	awaitPackets := func(n int64) {
		t.Helper()
		n += arrived.Load()
		for deadline := time.Now().Add(time.Minute); arrived.Load() < n; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("no more packets arrive")
			}
		}
	}
	stop, done := make(chan struct{}), make(chan struct{}, 2)
	for _, ends := range [][2]*node{{a, b}, {b, a}} {
		go func() {
			if sent, got := stream(ends[0], ends[1], &arrived, stop); sent == 0 || got < sent {
				t.Errorf("%s → %s: %d of %d packets lost", ends[0].addr, ends[1].addr, sent-got, sent)
			}
			done <- struct{}{}
		}()
	}
	old := a.key.Public()
	for range 2 {
		awaitPackets(200)
		next, err := NewKey()
		must(t, err)
		setKeys(old, next.Public())
		must(t, a.SetKey(next))
		awaitPackets(50)
		setKeys(next.Public(), PublicKey{})
		old = next.Public()
	}
	awaitPackets(200)
	close(stop)
	<-done
	<-done
	if peers := b.Peers(); len(peers) != 1 || peers[0].Key != old {
		t.Errorf("peers after the changes: %v", peers)
	}
}

// The next key has to get a node's addresses before the old key gives them up.
func TestAddressesMoveInOneStep(t *testing.T) {
	next := PublicKey{255}
	peers := map[PublicKey]Peer{next: {AllowedIPs: []netip.Prefix{netip.MustParsePrefix("100.127.0.1/32")}}}
	for i := range byte(100) {
		peers[PublicKey{i}] = Peer{}
	}
	if keys := addressedFirst(peers); len(keys) != len(peers) || keys[0] != next {
		t.Errorf("%d keys, and the first is %s", len(keys), keys[0])
	}
}
