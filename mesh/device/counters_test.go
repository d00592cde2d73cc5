package device

import (
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/chacha20poly1305"
	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// counterBind is a Bind that checks the counters of the messages to one peer.
type counterBind struct {
	conn.Bind
	sent     atomic.Int64 // transport messages
	others   atomic.Int64
	next     uint64
	disorder int
	maxLate  uint64 // by how many counters a message was too late at most
}

func newCounterBind() *counterBind {
	return &counterBind{Bind: meshtest.NewNetwork().Bind(outerAddr(0))}
}

func (c *counterBind) BatchSize() int { return conn.IdealBatchSize }

func (c *counterBind) Send(bufs [][]byte, _ conn.Endpoint) error {
	for _, b := range bufs {
		if binary.LittleEndian.Uint32(b) != wg.MessageTransportType {
			c.others.Add(1)
			continue
		}
		n := binary.LittleEndian.Uint64(b[8:])
		if n != c.next {
			c.disorder++
		}
		if n < c.next {
			c.maxLate = max(c.maxLate, c.next-n)
		}
		c.next = max(c.next, n+1)
		c.sent.Add(1)
	}
	return nil
}

// withSession returns a Device that has a session with one peer, the first device.
func withSession(t *testing.T, bind conn.Bind) (*Device, *Peer) {
	t.Helper()
	dev := NewDevice(tuntest.NewChannelTUN().TUN(), bind, silent())
	t.Cleanup(dev.Close)
	keys := newKeys(t)
	must(t, dev.SetPrivateKey(keys[0].private))
	peer := addPeer(t, dev, keys[1].public, 0, meshtest.Endpoint{})
	must(t, dev.Up())
	sealer, err := chacha20poly1305.New(make([]byte, chacha20poly1305.KeySize))
	must(t, err)
	peer.sessions.current.Store(&session{sealer: sealer, created: time.Now()})
	return dev, peer
}

// TestCounters: all messages that many goroutines send to a peer at once leave in the order of their counters, because
// the peer refuses those that arrive too late.
func TestCounters(t *testing.T) {
	const goroutines, each, burst = 100, 20, 40
	for _, direct := range []int{0, 8, math.MaxInt} {
		t.Run(fmt.Sprint(direct, " direct"), func(t *testing.T) {
			bind := newCounterBind()
			dev, peer := withSession(t, bind)
			dev.direct = direct
			var all sync.WaitGroup
			for range goroutines {
				all.Go(func() {
					src := &numbered{from: netip.MustParseAddr("1.0.0.2"), to: netip.MustParseAddr("1.0.0.1")}
					for n := range uint32(each) {
						size := burst
						if n%2 == 0 {
							size = 1
						}
						src.end = src.next + uint32(size)
						dev.Send(size, src)
					}
				})
			}
			all.Wait()
			for end := time.Now().Add(time.Minute); !peer.outbound.tryAcquire(); time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("the queue is never idle")
				}
			}
			defer peer.outbound.release()
			got, want := bind.sent.Load(), int64(goroutines*each/2*(burst+1))
			if got != want {
				t.Errorf("%d packets were sent, want %d", got, want)
			}
			if bind.disorder > 0 {
				t.Errorf("%d packets were out of order, by up to %d", bind.disorder, bind.maxLate)
			}
		})
	}
}

// TestRemovedPeer: packets for a peer that was removed meanwhile are neither sent nor kept.
func TestRemovedPeer(t *testing.T) {
	bind := newCounterBind()
	dev, peer := withSession(t, bind)
	dev.RemovePeer(peer.key)
	m := dev.pools.message()
	m.packet = m.buf[wg.MessageTransportHeaderSize : wg.MessageTransportHeaderSize+40]
	b := dev.pools.batch(peer)
	b.messages = append(b.messages, m)
	peer.send(b)
	must(t, peer.SendHandshakeInitiation(false))
	if n := bind.sent.Load() + bind.others.Load(); n > 0 {
		t.Errorf("%d messages were sent", n)
	}
	if n := dev.pools.staged.Load(); n > 0 {
		t.Errorf("%d packets are staged", n)
	}
	if n := dev.indices.count(); n > 0 {
		t.Errorf("%d sessions are expected", n)
	}
}
