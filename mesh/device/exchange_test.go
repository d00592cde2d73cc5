package device

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// exchangeTest has two devices on an in-memory network, in virtual time. The first has the smaller key.
type exchangeTest struct {
	net   *meshtest.Network
	dev   [2]*Device
	peer  [2]*Peer // the other one, at each
	start time.Time

	mu   sync.Mutex
	sent [2][]string // messages of handshakes, with their times
	lose func(from int, message string) bool
}

// newExchangeTest makes the devices. lose says which messages get lost; nil: none.
func newExchangeTest(t *testing.T, delay time.Duration, lose func(from int, message string) bool) *exchangeTest {
	t.Helper()
	x := &exchangeTest{net: meshtest.NewNetwork(), start: time.Now(), lose: lose}
	x.net.Delay(delay)
	x.net.Filter(x.filter)
	keys := newKeys(t)
	for i := range x.dev {
		bind := x.net.Bind(outerAddr(i))
		x.dev[i] = NewDevice(tuntest.NewChannelTUN().TUN(), bind, silent())
		t.Cleanup(x.dev[i].Close)
		must(t, x.dev[i].SetPrivateKey(keys[i].private))
		x.peer[i] = addPeer(t, x.dev[i], keys[1-i].public, 1-i, meshtest.Endpoint(outerAddr(1-i)))
		must(t, x.dev[i].Up())
	}
	return x
}

func (x *exchangeTest) filter(from, _ netip.AddrPort, b []byte) bool {
	names := map[byte]string{wg.MessageInitiationType: "initiation", wg.MessageResponseType: "response"}
	name, i := names[b[0]], 0
	if name == "" {
		return true
	}
	if from == outerAddr(1) {
		i = 1
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sent[i] = append(x.sent[i], fmt.Sprint(name, " ", time.Since(x.start)))
	return x.lose == nil || !x.lose(i, name)
}

// messages returns what a device has sent.
func (x *exchangeTest) messages(i int) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.sent[i])
}

// initiate starts a handshake from a device.
func (x *exchangeTest) initiate(t *testing.T, from int) {
	t.Helper()
	must(t, x.peer[from].SendHandshakeInitiation(false))
}

// sessions returns how many sessions the devices have that work in both directions.
func (x *exchangeTest) sessions() (n int) {
	for _, own := range x.peer[0].allSessions() {
		for _, other := range x.peer[1].allSessions() {
			if own.local == other.remote && own.remote == other.local {
				n++
			}
		}
	}
	return n
}

func (p *Peer) allSessions() []*session {
	p.exchange.Lock()
	defer p.exchange.Unlock()
	all := []*session{p.sessions.previous, p.sessions.current.Load(), p.sessions.next.Load()}
	return slices.DeleteFunc(all, func(s *session) bool { return s == nil })
}

// TestInitiationsCross: two devices that start a handshake at the same moment get one session from it: the one that the
// device with the smaller key has started.
func TestInitiationsCross(t *testing.T) {
	for _, later := range []time.Duration{0, time.Millisecond, 49 * time.Millisecond, 51 * time.Millisecond} {
		for first := range 2 {
			t.Run(fmt.Sprint("the other one ", later, " after ", first), func(t *testing.T) {
				bubbletest.Test(t, func(t *testing.T) {
					x := newExchangeTest(t, 50*time.Millisecond, nil)
					x.initiate(t, first)
					<-time.After(later) // of the bubble
					x.initiate(t, 1-first)
					<-time.After(180 * time.Millisecond) // of the bubble
					synctest.Wait()
					if n := x.sessions(); n != 1 {
						t.Errorf("%d sessions; sent: %q", n, x.messages(0))
					}
					for i, peer := range x.peer {
						wins := (i == 0 && later < 50*time.Millisecond) || (i == first && later > 50*time.Millisecond)
						if k := peer.sessions.current.Load(); k == nil || k.initiator != wins {
							t.Errorf("device %d has the session %+v; sent: %q", i, k, x.messages(i))
						}
					}
				})
			})
		}
	}
}

// TestLostHandshakeMessages: whatever message of a handshake is lost once or several times, it is sent again soon.
func TestLostHandshakeMessages(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		x := newExchangeTest(t, 0, func(int, string) bool { return true })
		x.initiate(t, 0)
		<-time.After(wg.RekeyTimeout - time.Millisecond) // of the bubble
		want := "[initiation 0s initiation 200ms initiation 600ms initiation 1.4s initiation 3s]"
		if got := fmt.Sprint(x.messages(0)); got != want {
			t.Errorf("sent %s, want %s", got, want)
		}
	})
	for name, within := range map[string]time.Duration{"initiation": firstResend, "response": firstResend} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				lost := false
				x := newExchangeTest(t, 0, func(_ int, message string) bool {
					lose := !lost && message == name
					lost = lost || lose
					return lose
				})
				x.initiate(t, 0)
				<-time.After(within + time.Millisecond) // of the bubble
				if n := x.sessions(); n != 1 || !lost {
					t.Errorf("%d sessions after %s; sent: %q", n, within, x.messages(0))
				}
			})
		})
	}
}

// TestInitiationOneWay: the messages of the device whose initiation counts never arrive. In the end the other one's
// initiation is accepted, and that device is the one that has to be able to send.
func TestInitiationOneWay(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		x := newExchangeTest(t, 0, func(from int, message string) bool { return from == 0 && message == "initiation" })
		x.initiate(t, 0)
		x.initiate(t, 1)
		<-time.After(wg.RekeyTimeout) // of the bubble
		if n := x.sessions(); n != 1 {
			t.Errorf("%d sessions; sent: %q", n, x.messages(0))
		}
	})
}

// TestReplayedInitiation: copies of an initiation do not move the path, and get few answers.
func TestReplayedInitiation(t *testing.T) {
	for name, crossed := range map[string]bool{"answered": false, "crossed": true} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				x := newExchangeTest(t, 0, func(from int, _ string) bool { return from == 0 })
				if crossed {
					x.initiate(t, 0)
				}
				x.initiate(t, 1)
				synctest.Wait()
				for range 10 {
					_ = x.dev[0].respond(x.peer[1].exchange.attempt.message, meshtest.Endpoint(outerAddr(2)))
				}
				if to := *x.peer[0].route.(*roaming).to.Load(); to != meshtest.Endpoint(outerAddr(1)) {
					t.Errorf("the path leads to %v", to)
				}
				if sent := x.messages(0); !crossed && len(sent) != 2 {
					t.Errorf("sent %q", sent)
				}
			})
		})
	}
}

// TestStandby: the first initiation of a standby peer is reported and has no effect. Once the peer is a normal one, its
// next copy makes a session, and no initiation to it crosses that.
func TestStandby(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		x := newExchangeTest(t, 0, nil)
		key, used := x.peer[0].key, make(chan wg.NoisePublicKey, 10)
		x.dev[0].OnStandby = func(k wg.NoisePublicKey) { used <- k }
		must(t, x.dev[0].SetPeer(key, PeerConfig{Standby: true}))
		x.initiate(t, 1)
		synctest.Wait()
		if len(used) != 1 || <-used != key || x.sessions() != 0 {
			t.Fatalf("%d reports, %d sessions", len(used), x.sessions())
		}
		must(t, x.dev[0].SetPeer(key, PeerConfig{Keepalive: time.Minute})) // sends a packet, and so an initiation
		synctest.Wait()
		if sent := x.messages(0); len(sent) > 0 {
			t.Errorf("the device sends %q although an initiation of the peer is on its way", sent)
		}
		<-time.After(firstResend + time.Millisecond) // of the bubble
		if n := x.sessions(); n != 1 {
			t.Errorf("%d sessions; sent: %q", n, x.messages(0))
		}
		if sent := x.messages(0); len(sent) != 1 || !strings.HasPrefix(sent[0], "response") {
			t.Errorf("the device sends %q instead of a response", sent)
		}
	})
}

// FuzzHandshake: anybody who knows this device's public key, which is no secret, can send handshake messages with a
// valid mac1. Without a private key they have no effect and get no answer.
func FuzzHandshake(f *testing.F) {
	initiation, response := make([]byte, wg.MessageInitiationSize), make([]byte, wg.MessageResponseSize)
	initiation[0], response[0] = wg.MessageInitiationType, wg.MessageResponseType
	f.Add(initiation)
	f.Add(response)
	keys := newKeys(f)
	bind := newCounterBind()
	dev := NewDevice(tuntest.NewChannelTUN().TUN(), bind, silent())
	f.Cleanup(dev.Close)
	if err := dev.SetPrivateKey(keys[0].private); err != nil {
		f.Fatal(err)
	}
	addPeer(f, dev, keys[1].public, 1, meshtest.Endpoint{})
	if err := dev.Up(); err != nil {
		f.Fatal(err)
	}
	var macs wg.CookieGenerator
	macs.Init(keys[0].public)
	f.Fuzz(func(t *testing.T, msg []byte) {
		if len(msg) != wg.MessageInitiationSize && len(msg) != wg.MessageResponseSize {
			return
		}
		msg = bytes.Clone(msg)
		copy(msg, map[int][]byte{len(initiation): initiation, len(response): response}[len(msg)][:4])
		macs.AddMacs(msg)
		if dev.handshake(msg, meshtest.Endpoint{}) == nil {
			t.Error("a forged message is accepted")
		}
		if n := dev.indices.count(); n > 0 || bind.others.Load() > 0 {
			t.Fatalf("a forged message makes %d handshakes, and gets %d answers", n, bind.others.Load())
		}
	})
}

// TestGolden: beyond WireGuard's protocol, two nodes have to agree on whose initiation counts if both send one.
func TestGolden(t *testing.T) {
	dev := &Device{}
	dev.identity.public = wg.NoisePublicKey{0: 5, 31: 1}
	for key, want := range map[wg.NoisePublicKey]bool{{0: 4, 31: 9}: false, {0: 6}: true, {0: 5, 31: 2}: true} {
		peer := &Peer{device: dev, key: key}
		if peer.oursCounts() != want {
			t.Errorf("our initiation counts against that of %x: %t", key, !want)
		}
	}
}
