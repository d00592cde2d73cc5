package mesh

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

// fakeDevice returns the packets in next from each Read, and drops what is written to it.
type fakeDevice struct {
	*peerFilter
	next [][]byte
}

func (d *fakeDevice) Read(bufs [][]byte, sizes []int, offset int) (int, error) {
	for i, p := range d.next {
		sizes[i] = copy(bufs[i][offset:], p)
	}
	return len(d.next), nil
}

func (d *fakeDevice) Write(bufs [][]byte, _ int) (int, error) { return len(bufs), nil }

// TestPeersThatAreDown: packets for peers that are down are dropped, except for a few that cause a handshake.
func TestPeersThatAreDown(t *testing.T) {
	dev := &fakeDevice{}
	f := newPeerFilter(dev)
	self := netip.MustParseAddr("100.127.0.1")
	up, down := netip.MustParseAddr("10.0.16.2"), netip.MustParseAddr("10.0.17.9")
	peers := map[PublicKey]Peer{
		{1}: {Key: PublicKey{1}, AllowedIPs: []netip.Prefix{netip.PrefixFrom(up, 32)}},
		{2}: {Key: PublicKey{2}, AllowedIPs: []netip.Prefix{netip.MustParsePrefix("10.0.17.0/24")}},
	}
	f.setPeers(peers)
	if n := f.down.Load(); n != 2 {
		t.Fatalf("%d peers down, want 2", n)
	}
	now := time.Now()
	f.update([]PeerStatus{
		{Key: PublicKey{1}, LastHandshake: now.Add(-time.Minute)},
		{Key: PublicKey{2}, LastHandshake: now.Add(-time.Hour)},
	}, now)

	const each = maxStagedPerPeer + 20
	for range each {
		dev.next = append(dev.next,
			udp4(self, up, "x"), udp4(self, down, "x"), udp4(self, netip.MustParseAddr("10.9.9.9"), "x"))
	}
	bufs, sizes := make([][]byte, len(dev.next)), make([]int, len(dev.next))
	for i := range bufs {
		bufs[i] = make([]byte, 2048)
	}
	n, err := f.Read(bufs, sizes, 16)
	if err != nil {
		t.Fatal(err)
	}
	kept := [3]int{}
	for i := range n {
		if sizes[i] > 0 {
			kept[i%3]++
		}
	}
	if want := [3]int{each, maxStagedPerPeer, 0}; kept != want {
		t.Errorf("kept %v packets for the peer that is up, for the one that is down, for no peer; want %v", kept, want)
	}
	// A packet from the peer proves that it is up.
	if _, err := f.Write([][]byte{append(make([]byte, 16), udp4(down, self, "x")...)}, 16); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Read(bufs, sizes, 16); err != nil || sizes[1] == 0 || sizes[2] != 0 {
		t.Errorf("sizes %v, %v", sizes[:3], err)
	}
	// It stays up while packets arrive from it, even if WireGuard reports no handshake.
	status := []PeerStatus{{Key: PublicKey{2}}}
	f.update(status, now)
	if !f.peers[PublicKey{2}].up.Load() {
		t.Error("a peer that sent a packet a moment ago counts as down")
	}
	f.update(status, now)
	if f.peers[PublicKey{2}].up.Load() {
		t.Error("a peer that sends no more packets counts as up")
	}
}

// TestWantedPeers: a peer without a session is checked in short intervals while there are packets for it, not only when
// it is new.
func TestWantedPeers(t *testing.T) {
	dev := &fakeDevice{}
	f := newPeerFilter(dev)
	addr := netip.MustParseAddr("10.0.16.2")
	key := PublicKey{1}
	f.setPeers(map[PublicKey]Peer{key: {Key: key, AllowedIPs: []netip.Prefix{netip.PrefixFrom(addr, 32)}}})
	later := time.Now().Add(newPeerPeriod + wantedPeerPeriod)
	if f.needsSession(later) {
		t.Fatal("a session is due with a peer that gets no packets")
	}
	dev.next = [][]byte{udp4(netip.MustParseAddr("10.0.16.9"), addr, "x")}
	if _, err := f.Read([][]byte{make([]byte, 2048)}, make([]int, 1), 16); err != nil {
		t.Fatal(err)
	}
	f.peers[key].added = time.Now().Add(-time.Hour)
	if !f.needsSession(time.Now()) {
		t.Error("no session is due with a peer that gets packets")
	}
}

// TestUnresponsivePeers: a peer that gets packets but sends no data needs a new session. If that does not help, the
// next attempts have longer and longer pauses.
func TestUnresponsivePeers(t *testing.T) {
	key := PublicKey{1}
	f := newPeerFilter(&fakeDevice{})
	f.setPeers(map[PublicKey]Peer{key: {Key: key}})
	p := f.peers[key]
	p.hasSession = true
	rx := uint64(1000)
	seconds := func(n int, sentTo bool, bytes uint64) (reported []int) {
		for i := range n {
			p.sentTo.Store(sentTo)
			rx += bytes
			if len(f.unresponsive([]PeerStatus{{Key: key, RxBytes: rx}})) > 0 {
				reported = append(reported, i)
			}
		}
		return reported
	}
	seconds(1, true, 1)
	for _, tc := range []struct {
		name   string
		n      int
		sentTo bool
		bytes  uint64
		want   string
	}{
		{"it sends data", 20, true, 500, "[]"},
		{"it gets no packets", 20, false, 0, "[]"},
		{"it sends nothing", 22, true, 0, "[2 8 20]"},
		{"it sends data again", 1, true, 500, "[]"},
		{"and stops", 3, true, 0, "[2]"},
	} {
		if got := fmt.Sprint(seconds(tc.n, tc.sentTo, tc.bytes)); got != tc.want {
			t.Errorf("%s: reported in seconds %s, want %s", tc.name, got, tc.want)
		}
	}
}

// TestStagedPackets: packets that wait for a peer that is down expire after a while, and make room for others. If there
// are many such peers, fewer packets wait for each.
func TestStagedPackets(t *testing.T) {
	dev := &fakeDevice{}
	f := newPeerFilter(dev)
	a := netip.MustParseAddr("10.0.16.2")
	key := PublicKey{1}
	f.setPeers(map[PublicKey]Peer{key: {Key: key, AllowedIPs: []netip.Prefix{netip.PrefixFrom(a, 32)}}})
	for range 2 * maxStagedPerPeer {
		dev.next = append(dev.next, udp4(a, a, "x"))
	}
	kept := func() (n int) {
		bufs, sizes := make([][]byte, len(dev.next)), make([]int, len(dev.next))
		for i := range bufs {
			bufs[i] = make([]byte, 2048)
		}
		if _, err := f.Read(bufs, sizes, 16); err != nil {
			t.Fatal(err)
		}
		for _, size := range sizes {
			n += min(size, 1)
		}
		return n
	}
	first, second := kept(), kept()
	if first != maxStagedPerPeer || second != 0 {
		t.Fatalf("kept %d packets, and then %d", first, second)
	}
	for second := range stagedLifetime {
		if out := f.expiredStaged(); len(out) > 0 {
			t.Fatalf("expired after %d s", second)
		}
	}
	if out := f.expiredStaged(); len(out) != 1 || out[0] != key {
		t.Fatalf("expired: %v", out)
	}
	if n := kept(); n != maxStagedPerPeer {
		t.Errorf("kept %d packets after the others had expired", n)
	}
	many := make(map[PublicKey]Peer)
	for i := range 256 {
		many[PublicKey{1, byte(i)}] = Peer{}
	}
	f.setPeers(many)
	if f.maxStaged() != maxStagedInAll/256 {
		t.Errorf("%d packets may wait for each of 256 peers that are down", f.maxStaged())
	}
}

// TestReceiveTimeout: a peer that sends nothing at all for too long is down, however recent its last handshake is,
// until a byte arrives from it.
func TestReceiveTimeout(t *testing.T) {
	key := PublicKey{1}
	f := newPeerFilter(&fakeDevice{})
	f.setPeers(map[PublicKey]Peer{key: {Key: key}})
	status := []PeerStatus{{Key: key, LastHandshake: time.Now(), RxBytes: 1000}}
	p := f.peers[key]
	second := func() bool {
		p.sentTo.Store(true)
		f.update(status, time.Now())
		f.unresponsive(status)
		return p.up.Load()
	}
	for i := range receiveTimeout + 1 {
		if !second() {
			t.Fatalf("down after %d s", i)
		}
	}
	if second() || f.down.Load() != 1 {
		t.Error("a peer that sends nothing counts as up")
	}
	status[0].RxBytes++
	if !second() || f.down.Load() != 0 {
		t.Error("a peer that sent something counts as down")
	}
}

// TestSessionAgeWhenTheClockIsSet: the age of sessions does not change when somebody sets the host's clock.
func TestSessionAgeWhenTheClockIsSet(t *testing.T) {
	key := PublicKey{1}
	f := newPeerFilter(&fakeDevice{})
	f.setPeers(map[PublicKey]Peer{key: {Key: key}})
	now := time.Now()
	f.update(nil, now)
	for _, step := range []time.Duration{-time.Hour, time.Hour} {
		status := []PeerStatus{{Key: key, LastHandshake: now.Add(step).Round(0)}} // by the clock before it was set
		f.update(status, now.Add(time.Second))
		if !f.peers[key].up.Load() {
			t.Errorf("the clock was set by %v: a peer with a new session counts as down", -step)
		}
		f.update(status, now.Add(maxSessionAge-time.Second))
		if !f.peers[key].up.Load() {
			t.Errorf("the clock was set by %v: a peer counts as down too early", -step)
		}
		now = now.Add(maxSessionAge + time.Second)
		f.update(status, now)
		if f.peers[key].up.Load() {
			t.Errorf("the clock was set by %v: a peer whose session is over counts as up", -step)
		}
	}
}

// TestReachabilityChanges: an unreachable peer is reported once, and once more when it is reachable again.
func TestReachabilityChanges(t *testing.T) {
	f := newPeerFilter(&fakeDevice{})
	at, a := netip.MustParseAddrPort("192.0.2.2:4789"), netip.MustParseAddr("100.127.0.2")
	key, withoutAddrs := PublicKey{1}, PublicKey{2}
	f.setPeers(map[PublicKey]Peer{
		key:          {Endpoint: at, AllowedIPs: []netip.Prefix{netip.PrefixFrom(a, 32)}},
		withoutAddrs: {Endpoint: at},
	})
	now := time.Now()
	reported := func(up bool) (all string) {
		status := []PeerStatus{{Key: key, Endpoint: at}, {Key: withoutAddrs}}
		if up {
			status[0].LastHandshake = now
		}
		for range 3 * logUnreachableAfter {
			f.update(status, now)
			lost, back := f.reachabilityChanges()
			for range lost {
				all += "lost "
			}
			for range back {
				all += "back "
			}
		}
		if f.reachable(a) != up {
			t.Errorf("the peer is reachable: %t", !up)
		}
		return all
	}
	if got := reported(false) + reported(true) + reported(true); got != "lost back " {
		t.Errorf("reported %q", got)
	}
}
