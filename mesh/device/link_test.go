package device

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/curve25519"
	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func silent() *wg.Logger { return wg.NewLogger(wg.LogLevelSilent, "") }

type keyPair struct {
	private wg.NoisePrivateKey
	public  wg.NoisePublicKey
}

// newKeys returns two, the smaller public key first.
func newKeys(t testing.TB) (keys [2]keyPair) {
	for i := range keys {
		rand.Read(keys[i].private[:])
		public, err := curve25519.X25519(keys[i].private[:], curve25519.Basepoint)
		must(t, err)
		keys[i].public = wg.NoisePublicKey(public)
	}
	slices.SortFunc(keys[:], func(a, b keyPair) int { return bytes.Compare(a.public[:], b.public[:]) })
	return keys
}

// innerAddr is the address of the i-th device inside the tunnel, and outerAddr that on an in-memory network.
func innerAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{1, 0, 0, byte(i + 1)}) }
func outerAddr(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 1)
}

// roaming is a Route that sends to where the peer was heard last.
type roaming struct {
	bind    conn.Bind
	to      atomic.Pointer[conn.Endpoint]
	control chan []byte
}

func (r *roaming) Heard(from conn.Endpoint, _ int)         { r.to.Store(&from) }
func (r *roaming) Control(message []byte, _ conn.Endpoint) { r.control <- bytes.Clone(message) }
func (r *roaming) Unanswered()                             {}
func (r *roaming) Send(datagrams [][]byte) error {
	to := *r.to.Load()
	if to == nil {
		return errors.New("no endpoint")
	}
	return r.bind.Send(datagrams, to)
}

// addPeer makes the i-th device a peer, at an endpoint that may be nil.
func addPeer(t testing.TB, d *Device, key wg.NoisePublicKey, i int, at conn.Endpoint) *Peer {
	route := &roaming{bind: d.bind, control: make(chan []byte, 8)}
	route.Heard(at, 0)
	must(t, d.SetPeer(key, PeerConfig{Route: route, AllowedIPs: []netip.Prefix{netip.PrefixFrom(innerAddr(i), 32)}}))
	return d.LookupPeer(key)
}

// A link connects two devices on an in-memory network in a bubble, and records their datagrams.
type link struct {
	t     *testing.T
	net   *meshtest.Network
	start time.Time

	mu   sync.Mutex
	lose func(datagram) bool // nil: none
}

// A side is one of the two: this package's device, or the module's.
type side struct {
	*link
	keyPair
	index  int
	other  *side
	tun    *tuntest.ChannelTUN
	ours   *Device
	peer   *Peer // the other side, at ours
	module *wg.Device

	stall    atomic.Pointer[chan struct{}] // while it is set, whatever logs waits
	sent     []datagram                    // guarded by link.mu
	received [][]byte                      // the same
}

type datagram struct {
	from *side
	at   time.Duration
	kind string
	data []byte
}

// keptPeers keeps the module's peers from being collected. Their finalizers use channels of a bubble from outside it,
// which is fatal.
var keptPeers []*wg.Peer

// inBothRoles runs a test with this package's device as a and the module's as b, and the other way round. So what a
// test expects of one is shown to be what the other does.
func inBothRoles(t *testing.T, test func(t *testing.T, a, b *side)) {
	for ours, name := range []string{"ours is a", "ours is b"} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				a, b := newLink(t, ours)
				test(t, a, b)
			})
		})
	}
}

// newLink returns two sides. ours is the index of the one that is this package's.
func newLink(t *testing.T, ours int) (a, b *side) {
	l, keys := &link{t: t, net: meshtest.NewNetwork(), start: time.Now()}, newKeys(t)
	a, b = &side{link: l, keyPair: keys[0]}, &side{link: l, keyPair: keys[1], index: 1}
	a.other, b.other = b, a
	l.net.Filter(func(from, _ netip.AddrPort, data []byte) bool {
		d := datagram{from: a, at: time.Since(l.start), data: bytes.Clone(data)}
		if from == outerAddr(1) {
			d.from = b
		}
		d.kind = []string{1: "initiation", "response", "cookie", "data"}[data[0]]
		if len(data) == 32 {
			d.kind = "keepalive"
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		d.from.sent = append(d.from.sent, d)
		return l.lose == nil || !l.lose(d)
	})
	a.run(ours == 0)
	b.run(ours == 1)
	synctest.Wait()
	return a, b
}

func (s *side) run(ours bool) {
	t, bind, there := s.t, s.net.Bind(outerAddr(s.index)), outerAddr(s.other.index)
	s.tun = tuntest.NewChannelTUN()
	logf := func(string, ...any) {
		if stall := s.stall.Load(); stall != nil {
			<-*stall
		}
	}
	log := &wg.Logger{Verbosef: logf, Errorf: logf}
	go func() {
		for {
			select {
			case packet := <-s.tun.Inbound:
				s.mu.Lock()
				s.received = append(s.received, packet)
				s.mu.Unlock()
			case <-t.Context().Done():
				return
			}
		}
	}()
	if ours {
		s.ours = NewDevice(s.tun.TUN(), bind, log)
		t.Cleanup(s.ours.Close)
		must(t, s.ours.SetPrivateKey(s.private))
		s.peer = addPeer(t, s.ours, s.other.public, s.other.index, meshtest.Endpoint(there))
		must(t, s.ours.Up())
		return
	}
	s.module = wg.NewDevice(s.tun.TUN(), bind, log)
	t.Cleanup(s.module.Close)
	must(t, s.module.IpcSet(fmt.Sprintf("private_key=%x\npublic_key=%x\nallowed_ip=%s/32\nendpoint=%s\n",
		s.private[:], s.other.public[:], innerAddr(s.other.index), there)))
	must(t, s.module.Up())
	keptPeers = append(keptPeers, s.module.LookupPeer(s.other.public))
}

// until lets the bubble's time pass until so long after the link's start.
func (l *link) until(d time.Duration) {
	<-time.After(d - time.Since(l.start))
	synctest.Wait()
}

// losing sets which datagrams are lost from now on; nil: none.
func (l *link) losing(lose func(datagram) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lose = lose
}

func everything(datagram) bool { return true }

func ofKind(kind string) func(datagram) bool { return func(d datagram) bool { return d.kind == kind } }

// ipv4 returns a packet that is valid enough for WireGuard.
func ipv4(from, to netip.Addr, text string) []byte {
	packet := slices.Concat([]byte{0: 0x45, 11: 0}, from.AsSlice(), to.AsSlice(), []byte(text))
	binary.BigEndian.PutUint16(packet[2:], uint16(len(packet)))
	return packet
}

// send sends a packet with each text to the other side.
func (s *side) send(texts ...string) {
	for _, text := range texts {
		s.tun.Outbound <- ipv4(innerAddr(s.index), innerAddr(s.other.index), text)
		synctest.Wait()
	}
}

// inject delivers datagrams to s as if the other side had sent them.
func (s *side) inject(datagrams ...[]byte) {
	for _, data := range datagrams {
		s.net.Forge(outerAddr(s.other.index), outerAddr(s.index), data)
		synctest.Wait()
	}
}

// expect checks the texts of the packets that have arrived since the last call.
func (s *side) expect(want ...string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	var got []string
	for _, packet := range s.received {
		got = append(got, string(packet[20:]))
	}
	s.received = nil
	if !slices.Equal(got, want) {
		s.t.Fatalf("at %s, side %d has received %q, want %q", time.Since(s.start), s.index, got, want)
	}
}

// take returns the datagrams that s has sent since the last call. Of copies of a handshake's message, which only this
// package sends, it returns the first.
func (s *side) take() []datagram {
	s.mu.Lock()
	defer s.mu.Unlock()
	sent := s.sent
	s.sent = nil
	return slices.CompactFunc(sent, func(a, b datagram) bool { return bytes.Equal(a.data, b.data) })
}

// expectSent checks the kinds and whole seconds of what take returns, like "data@0 keepalive@10", and returns it.
func (s *side) expectSent(want string) []datagram {
	s.t.Helper()
	sent := s.take()
	var got []string
	for _, d := range sent {
		got = append(got, fmt.Sprint(d.kind, "@", int(d.at.Seconds())))
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("at %s, side %d has sent %q, want %q", time.Since(s.start), s.index, got, want)
	}
	return sent
}

// connect makes a session that s has started, at time 0. At 11 s, both sides have nothing more to send.
func (s *side) connect() {
	s.t.Helper()
	s.send("hello")
	s.other.expect("hello")
	s.until(11 * time.Second)
	s.expectSent("initiation@0 data@0")
	s.other.expectSent("response@0 keepalive@10")
}

// withMAC1 returns a copy of a handshake's message with the mac1 for a receiver, which anybody can compute.
func withMAC1(message []byte, receiver wg.NoisePublicKey) []byte {
	var macs wg.CookieGenerator
	macs.Init(receiver)
	message = bytes.Clone(message)
	macs.AddMacs(message)
	return message
}

// overload puts s under load for the next second. Messages with a wrong mac1 stall the goroutines for handshakes in
// their log, until the queue behind them is long enough.
func (s *side) overload() {
	stall := make(chan struct{})
	s.stall.Store(&stall)
	junk := append([]byte{wg.MessageInitiationType}, make([]byte, wg.MessageInitiationSize-1)...)
	marked := withMAC1(junk, s.public)
	for i := range runtime.NumCPU() + 2*busyQueue {
		if i == runtime.NumCPU() {
			synctest.Wait()
			junk = marked
		}
		s.net.Forge(outerAddr(9), outerAddr(s.index), junk)
	}
	synctest.Wait()
	s.stall.Store(nil)
	close(stall)
	synctest.Wait()
}

func (t *indices) count() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.owners)
}
