package device

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// TestPause: nothing passes during a pause, and afterwards a new handshake is made at once.
func TestPause(t *testing.T) {
	for name, tt := range map[string]struct{ pause, resume func(*side) }{
		"the device": {func(s *side) { must(s.t, s.ours.Down()) }, func(s *side) { must(s.t, s.ours.Up()) }},
		"a peer":     {func(s *side) { s.peer.Stop() }, func(s *side) { s.peer.Start() }},
		"a peer, until it is changed": {
			func(s *side) { s.peer.Stop() },
			func(s *side) { addPeer(s.t, s.ours, s.other.public, s.other.index, nil) },
		},
		"a peer, until the device comes up": {
			func(s *side) { s.peer.Stop() },
			func(s *side) { must(s.t, s.ours.Down()); must(s.t, s.ours.Up()) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				a, b := newLink(t, 0)
				a.send("before")
				b.expect("before")
				a.expectSent("initiation@0 data@0")

				tt.pause(a)
				tt.pause(a)
				a.send("lost")
				b.send("lost")
				a.until(time.Second)
				a.expectSent("")
				a.expect()
				if n := a.ours.indices.count(); n != 0 {
					t.Errorf("%d sessions are left", n)
				}

				tt.resume(a)
				a.send("after")
				b.send("answer")
				a.expectSent("initiation@1 data@1")
				b.expect("after")
				a.expect("answer")
			})
		})
	}
}

func TestStartResumesKeepalives(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, _ := newLink(t, 0)
		a.peer.SetKeepalive(25 * time.Second)
		a.peer.Stop()
		a.until(time.Minute)
		a.peer.Start()
		a.until(90 * time.Second)
		a.expectSent("initiation@60 keepalive@60 keepalive@85")

		a.peer.Stop()
		a.ours.RemovePeer(a.other.public)
		a.peer.Start()
		a.until(5 * time.Minute)
		a.expectSent("")
	})
}

// TestBindUpdate: the session outlives the sockets.
func TestBindUpdate(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 0)
		a.connect()
		must(t, a.ours.BindClose())
		b.send("lost")
		for range 2 {
			must(t, a.ours.BindUpdate())
			b.send("arrives")
			a.expect("arrives")
		}
		a.expectSent("")

		must(t, a.ours.Down())
		must(t, a.ours.BindUpdate())
		_, _, err := a.net.Bind(outerAddr(0)).Open(0)
		must(t, err) // a device that is down does not listen
		if a.ours.Up() == nil {
			t.Error("two binds listen on one address")
		}
	})
}

// resizable is a tun.Device whose MTU can change.
type resizable struct {
	tun.Device
	mtu    atomic.Int64
	events chan tun.Event
}

func (r *resizable) MTU() (int, error)        { return int(r.mtu.Load()), nil }
func (r *resizable) Events() <-chan tun.Event { return r.events }
func (r *resizable) Close() error {
	close(r.events)
	return r.Device.Close()
}

func TestEvents(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 0)
		a.ours.Close()
		a.tun = tuntest.NewChannelTUN()
		packets := &resizable{Device: a.tun.TUN(), events: make(chan tun.Event)}
		d := NewDevice(packets, a.net.Bind(outerAddr(0)), silent())
		defer d.Close()
		must(t, d.SetPrivateKey(a.private))
		addPeer(t, d, b.public, b.index, meshtest.Endpoint(outerAddr(b.index)))
		go d.RoutineTUNEventReader() // the bubble fails if it does not return
		announce := func(event tun.Event) {
			packets.events <- event
			synctest.Wait()
		}

		announce(tun.EventUp)
		a.send("up")
		b.expect("up")

		const mtu = 4001 // beyond the first buffers, and padded unless it is the MTU
		for _, size := range []int64{mtu, 0} {
			packets.mtu.Store(size)
			announce(tun.EventMTUUpdate)
			large := strings.Repeat("x", mtu-20)
			a.send("small") // into the buffer of the read that was waiting
			b.expect("small")
			a.take()
			a.send(large)
			b.expect(large)
			if got := len(a.take()[0].data); got != mtu+wg.MessageTransportSize {
				t.Errorf("after an MTU of %d, the datagram has %d bytes", size, got)
			}
		}

		announce(tun.EventDown)
		a.send("down")
		a.expectSent("")
	})
}
