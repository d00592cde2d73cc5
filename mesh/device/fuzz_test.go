package device

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// A target is a device without goroutines and timers, which waits for a message of each type from the module's device.
type target struct {
	*Device
	peer    *Peer
	keys    [2]keyPair
	genuine [4][]byte // by type, from 1
	sent    atomic.Int64
}

// feed processes a datagram in the caller's goroutine.
func (x *target) feed(datagram []byte) {
	fed := false
	x.receiver(1, func(bufs [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
		if fed {
			return 0, net.ErrClosed
		}
		copy(bufs[0], datagram)
		fed, sizes[0], from[0] = true, len(datagram), meshtest.Endpoint(outerAddr(1))
		return 1, nil
	})
	for len(x.gate.queue) > 0 {
		m := <-x.gate.queue
		_ = x.handshake(m.packet, m.endpoint)
	}
}

// state describes all that a message can change.
func (x *target) state() string {
	probe := make([]byte, wg.MessageInitiationSize)
	copy(probe, x.peer.exchange.attempt.message)
	x.peer.macs.AddMacs(probe) // with a cookie, it gets a mac2
	return fmt.Sprint(x.Peers(), x.sent.Load(), x.indices.count(), x.peer.exchange.latest, probe)
}

func newTarget(t testing.TB) *target {
	network, x := meshtest.NewNetwork(), &target{keys: newKeys(t)}
	fromModule := make(chan []byte, 16)
	network.Filter(func(from, _ netip.AddrPort, datagram []byte) bool {
		if from == outerAddr(0) {
			x.sent.Add(1)
			return true
		}
		fromModule <- bytes.Clone(datagram)
		return false
	})
	next := func(kind byte) []byte {
		for limit := time.After(time.Minute); ; {
			select {
			case datagram := <-fromModule:
				if datagram[0] == kind {
					return datagram
				}
			case <-limit:
				t.Fatalf("the module sends no message of type %d", kind)
			}
		}
	}
	x.Device = NewDevice(&sink{Device: tuntest.NewChannelTUN().TUN()}, network.Bind(outerAddr(0)), silent())
	t.Cleanup(x.Close)
	_, _, err := x.bind.Open(0)
	must(t, err)
	must(t, x.SetPrivateKey(x.keys[1].private)) // the larger key: the peer's initiation counts
	x.peer = addPeer(t, x.Device, x.keys[0].public, 1, meshtest.Endpoint(outerAddr(1)))
	for _, each := range []**timer{&x.peer.timers.retry, &x.peer.timers.resend, &x.peer.timers.erase} {
		*each = newTimer(func() {})
	}
	x.direct = math.MaxInt
	x.up.Store(true)

	packets := tuntest.NewChannelTUN()
	module := wg.NewDevice(packets.TUN(), network.Bind(outerAddr(1)), silent())
	defer module.Close()
	must(t, module.IpcSet(fmt.Sprintf("private_key=%x\npublic_key=%x\nallowed_ip=%s/32\nendpoint=%s\n",
		x.keys[0].private[:], x.keys[1].public[:], innerAddr(0), outerAddr(0))))
	must(t, module.Up())
	packets.Outbound <- ipv4(innerAddr(1), innerAddr(0), "hello")
	x.genuine[0] = next(wg.MessageInitiationType)
	x.feed(x.genuine[0])
	x.genuine[3] = next(wg.MessageTransportType)
	clear(x.peer.exchange.latest[:]) // so that the initiation is no replay
	x.peer.exchange.acceptedAt = time.Time{}
	x.peer.exchange.quietUntil.Store(0)
	must(t, x.peer.SendHandshakeInitiation(false))
	x.genuine[1] = next(wg.MessageResponseType)

	var cookies wg.CookieChecker
	cookies.Init(x.keys[0].public)
	attempt := x.peer.exchange.attempt
	reply, err := cookies.CreateReply(withMAC1(attempt.message, x.keys[0].public), attempt.index, []byte("address"))
	must(t, err)
	x.genuine[2], err = binary.Append(nil, binary.LittleEndian, reply)
	must(t, err)
	return x
}

// FuzzMessages changes a genuine message of each type, which the device waits for. Anybody can give the result a valid
// mac1. It has no effect and gets no answer, and afterwards the genuine messages are still good.
//
//test:tags fuzzed
func FuzzMessages(f *testing.F) {
	for kind := range uint8(4) {
		f.Add(kind, int8(0), []byte{12: 1})
		f.Add(kind, int8(0), []byte{7})
		f.Add(kind, int8(-1), []byte{})
		f.Add(kind, int8(16), bytes.Repeat([]byte{0, 0, 0, 0, 0xff}, 30))
	}
	x := newTarget(f)
	before := x.state()
	f.Fuzz(func(t *testing.T, kind uint8, longer int8, flips []byte) {
		genuine := x.genuine[kind%4]
		message := make([]byte, max(0, len(genuine)+int(longer)))
		copy(message, genuine)
		for i := range min(len(message), len(flips)) {
			message[i] ^= flips[i]
		}
		same := bytes.Equal(message, genuine)
		if end := len(genuine) - macsSize; kind%4 < 2 && len(message) == len(genuine) {
			// Only the MACs protect the sender's index, so another one does not make a forgery.
			same = bytes.Equal(message[:senderAt], genuine[:senderAt]) &&
				bytes.Equal(message[receiverAt:end], genuine[receiverAt:end])
			message = withMAC1(message, x.keys[1].public)
		}
		if same {
			return
		}
		x.feed(message)
		if after := x.state(); after != before {
			t.Fatalf("%x changes\n%s to\n%s", message, before, after)
		}
	})
	if time.Since(x.began) > wg.RejectAfterTime/2 { // a long run outlives the session
		return
	}
	for _, i := range []int{2, 3} {
		x.feed(x.genuine[i])
		if x.state() == before {
			f.Errorf("the genuine message of type %d has no effect", i+1)
		}
		before = x.state()
	}
	x.feed(x.genuine[1])
	if x.peer.exchange.attempt != nil {
		f.Error("the genuine response has no effect")
	}
	x.peer.exchange.completedAt = time.Time{}
	x.feed(x.genuine[0])
	if x.peer.sessions.next.Load() == nil {
		f.Error("the genuine initiation has no effect")
	}
}
