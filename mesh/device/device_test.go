package device

import (
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/mesh/meshtest"
)

// sink is a tun.Device that counts the packets that are written to it.
type sink struct {
	tun.Device
	packets atomic.Int64
}

func (s *sink) Write(bufs [][]byte, _ int) (int, error) {
	s.packets.Add(int64(len(bufs)))
	return len(bufs), nil
}

// broken is a tun.Device that cannot be read.
type broken struct{ tun.Device }

func (broken) Read([][]byte, []int, int) (int, error) { return 0, errors.New("broken") }

func TestLifecycle(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		network, keys := meshtest.NewNetwork(), newKeys(t)
		sent := 0
		network.Filter(func(_, _ netip.AddrPort, _ []byte) bool { sent++; return false })
		first := NewDevice(tuntest.NewChannelTUN().TUN(), network.Bind(outerAddr(0)), silent())
		defer first.Close()
		must(t, first.SetPrivateKey(keys[0].private))
		addPeer(t, first, keys[1].public, 1, meshtest.Endpoint(outerAddr(0))).SetKeepalive(time.Minute)
		must(t, first.Up())
		must(t, first.Up())
		synctest.Wait()
		if sent != 1 || first.Port() != outerAddr(0).Port() {
			t.Errorf("Up has sent %d initiations from port %d", sent, first.Port())
		}

		second := NewDevice(tuntest.NewChannelTUN().TUN(), network.Bind(outerAddr(0)), silent())
		if second.Up() == nil {
			t.Error("two devices listen on one address")
		}
		second.Close()

		third := NewDevice(broken{tuntest.NewChannelTUN().TUN()}, network.Bind(outerAddr(1)), silent())
		must(t, third.Up())
		<-third.Wait()
		third.Close()
		if !errors.Is(third.Up(), errClosed) || !errors.Is(third.SetPeer(keys[0].public, PeerConfig{}), errClosed) {
			t.Error("a closed device can be used")
		}
	})
}

// TestConcurrentChanges: keys and peers change while packets flow, and afterwards the devices find each other again.
func TestConcurrentChanges(t *testing.T) {
	network, keys, spare := meshtest.NewNetwork(), newKeys(t), newKeys(t)
	var devices [2]*Device
	var sinks [2]*sink
	for i := range devices {
		sinks[i] = &sink{Device: tuntest.NewChannelTUN().TUN()}
		devices[i] = NewDevice(sinks[i], network.Bind(outerAddr(i)), silent())
		devices[i].direct = i * 8
		t.Cleanup(devices[i].Close)
		must(t, devices[i].Up())
	}
	send := func(i int) { devices[i].Send(4, &numbered{from: innerAddr(i), to: innerAddr(1 - i), end: 4}) }
	var all sync.WaitGroup
	for i, d := range devices {
		for _, change := range []func(){
			func() { send(i) },
			func() { d.Peers(); d.ResendInitiations() },
			func() { _, _ = d.SetPrivateKey(spare[i].private), d.SetPrivateKey(keys[i].private) },
			func() {
				d.RemovePeer(keys[1-i].public)
				addPeer(t, d, keys[1-i].public, 1-i, meshtest.Endpoint(outerAddr(1-i)))
			},
		} {
			all.Go(func() {
				for range 200 {
					change()
					send(i)
				}
			})
		}
	}
	all.Wait()
	before := [2]int64{sinks[0].packets.Load(), sinks[1].packets.Load()}
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		send(0)
		send(1)
		if sinks[0].packets.Load() > before[0] && sinks[1].packets.Load() > before[1] {
			return
		}
		if time.Now().After(end) {
			t.Fatal("no packets arrive")
		}
	}
}

func TestAllowedIPs(t *testing.T) {
	table, a, b := newAllowedIPs(), &Peer{key: wg.NoisePublicKey{1}}, &Peer{key: wg.NoisePublicKey{2}}
	for _, step := range []struct {
		name     string
		peer     *Peer
		prefixes []string
		want     map[string]*Peer
	}{
		{"a host and prefixes", a, []string{"10.0.0.1/32", "10.1.2.3/16", "::/0"},
			map[string]*Peer{"10.0.0.1": a, "10.0.0.2": nil, "10.1.255.255": a, "10.2.0.0": nil, "fd00::1": a}},
		{"the longest prefix counts", b, []string{"0.0.0.0/0", "10.1.2.0/24", "fd00::1/128"},
			map[string]*Peer{"10.0.0.1": a, "10.0.0.2": b, "10.1.2.9": b, "10.1.3.9": a, "fd00::1": b, "fd00::2": a}},
		{"moved and dropped", b, []string{"10.0.0.1/32", "10.1.0.0/16"},
			map[string]*Peer{"10.0.0.1": b, "10.0.0.2": nil, "10.1.3.9": b, "fd00::1": a, "::ffff:10.0.0.1": a}},
		{"what has moved stays", a, nil, map[string]*Peer{"10.0.0.1": b, "10.1.3.9": b, "fd00::1": nil}},
		{"none", b, nil, map[string]*Peer{"10.0.0.1": nil, "10.1.3.9": nil}},
	} {
		var prefixes []netip.Prefix
		for _, text := range step.prefixes {
			prefixes = append(prefixes, netip.MustParsePrefix(text))
		}
		table.set(step.peer, prefixes)
		for addr, want := range step.want {
			if got := table.lookup(netip.MustParseAddr(addr).AsSlice()); got != want {
				t.Errorf("%s: %s belongs to %v, want %v", step.name, addr, got, want)
			}
		}
	}
	if n := len(table.hosts) + len(table.wide) + len(table.given); n > 0 {
		t.Errorf("%d entries are left", n)
	}
}
