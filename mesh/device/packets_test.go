package device

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

// numbered is a Source of numbered packets.
type numbered struct {
	from, to  netip.Addr
	next, end uint32
}

func (s *numbered) Fill(bufs [][]byte, sizes []int, offset int) int {
	n := 0
	for ; n < len(bufs) && s.next < s.end; n++ {
		p := bufs[n][offset : offset+40+int(s.next)%1300]
		clear(p)
		p[0] = 0x45
		binary.BigEndian.PutUint16(p[2:], uint16(len(p)))
		copy(p[12:], s.from.AsSlice())
		copy(p[16:], s.to.AsSlice())
		binary.BigEndian.PutUint32(p[20:], s.next)
		sizes[n] = len(p)
		s.next++
	}
	return n
}

// udpEnd is one of two devices that are each other's peers over UDP on the loopback device.
type udpEnd struct {
	dev  *Device
	peer *Peer
	tun  *tuntest.ChannelTUN
	ip   netip.Addr
}

func udpPair(t *testing.T, direct int) (pair [2]udpEnd) {
	keys := newKeys(t)
	for i := range pair {
		end := &pair[i]
		end.tun, end.ip = tuntest.NewChannelTUN(), innerAddr(i)
		end.dev = NewDevice(end.tun.TUN(), conn.NewDefaultBind(), silent())
		end.dev.direct = direct
		t.Cleanup(end.dev.Close)
		must(t, end.dev.SetPrivateKey(keys[i].private))
		must(t, end.dev.Up())
	}
	for i := range pair {
		at, err := pair[i].dev.bind.ParseEndpoint(fmt.Sprint("127.0.0.1:", pair[1-i].dev.Port()))
		must(t, err)
		pair[i].peer = addPeer(t, pair[i].dev, keys[1-i].public, 1-i, at)
	}
	return pair
}

// ping sends a packet, and waits for it.
func (e udpEnd) ping(t *testing.T, to udpEnd) {
	t.Helper()
	e.tun.Outbound <- tuntest.Ping(to.ip, e.ip)
	select {
	case <-to.tun.Inbound:
	case <-time.After(time.Minute):
		t.Fatal("the ping did not arrive")
	}
}

// TestBulk: packets arrive once, unchanged and in order, whether they are encrypted directly or by workers.
func TestBulk(t *testing.T) {
	for _, direct := range []int{0, 8, math.MaxInt} {
		t.Run(fmt.Sprint(direct, " direct"), func(t *testing.T) {
			pair := udpPair(t, direct)
			pair[1].ping(t, pair[0])
			src := &numbered{from: pair[1].ip, to: pair[0].ip}
			want := uint32(0)
			for _, burst := range []uint32{1, 7, 100, 40, 128, 3} {
				for range 20 {
					src.end += burst
					pair[1].dev.Send(int(burst), src)
					for ; want < src.end; want++ {
						select {
						case p := <-pair[0].tun.Inbound:
							if got := binary.BigEndian.Uint32(p[20:]); got != want || len(p) != 40+int(want)%1300 {
								t.Fatalf("got packet %d with %d bytes, want %d", got, len(p), want)
							}
						case <-time.After(time.Minute):
							t.Fatalf("packet %d did not arrive", want)
						}
					}
				}
			}
		})
	}
}

// TestStaged: while there is no session, the latest packets are staged, up to the limit.
func TestStaged(t *testing.T) {
	pair := udpPair(t, directMessages)
	dev, peer := pair[1].dev, pair[1].peer
	route := peer.route.(*roaming)
	there := *route.to.Load()
	route.Heard(nil, 0)
	src := &numbered{from: pair[1].ip, to: pair[0].ip}
	const sent = 10 * maxStaged
	for src.next < sent {
		src.end = src.next + 32
		dev.Send(32, src)
		if n := peer.staged.messages.Load(); n > maxStaged || n != dev.pools.staged.Load() {
			t.Fatalf("%d packets wait, %d in all", n, dev.pools.staged.Load())
		}
	}
	route.Heard(there, 1)
	peer.exchange.quietUntil.Store(0)
	if err := peer.SendHandshakeInitiation(false); err != nil {
		t.Fatal(err)
	}
	for want := uint32(sent - maxStaged); want < sent; want++ {
		select {
		case p := <-pair[0].tun.Inbound:
			if got := binary.BigEndian.Uint32(p[20:]); got != want {
				t.Fatalf("got packet %d, want %d", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("packet %d did not arrive", want)
		}
	}
	if n := dev.pools.staged.Load(); n != 0 {
		t.Errorf("%d packets are still staged", n)
	}
}

// TestUpstream: this device and upstream's understand each other, whichever starts the handshake.
func TestUpstream(t *testing.T) {
	for _, name := range []string{"this one starts", "upstream starts"} {
		t.Run(name, func(t *testing.T) {
			keys := newKeys(t)
			ours, theirs := tuntest.NewChannelTUN(), tuntest.NewChannelTUN()
			bind := conn.NewDefaultBind()
			a := NewDevice(ours.TUN(), bind, silent())
			t.Cleanup(a.Close)
			b := wg.NewDevice(theirs.TUN(), conn.NewDefaultBind(), silent())
			t.Cleanup(b.Close)
			must(t, a.SetPrivateKey(keys[0].private))
			route := addPeer(t, a, keys[1].public, 1, nil).route
			must(t, a.Up())
			must(t, b.IpcSet(fmt.Sprintf(
				"private_key=%x\npublic_key=%x\nallowed_ip=1.0.0.1/32\nendpoint=127.0.0.1:%d\n",
				keys[1].private[:], keys[0].public[:], a.Port())))
			must(t, b.Up())
			var port int
			get, err := b.IpcGet()
			must(t, err)
			for line := range bytes.Lines([]byte(get)) {
				_, _ = fmt.Sscanf(string(line), "listen_port=%d", &port)
			}
			ep, err := bind.ParseEndpoint(fmt.Sprintf("127.0.0.1:%d", port))
			must(t, err)
			route.Heard(ep, 1)
			one, two := netip.MustParseAddr("1.0.0.1"), netip.MustParseAddr("1.0.0.2")
			directions := []struct {
				from, to *tuntest.ChannelTUN
				packet   []byte
			}{{ours, theirs, tuntest.Ping(two, one)}, {theirs, ours, tuntest.Ping(one, two)}}
			if name == "upstream starts" {
				directions[0], directions[1] = directions[1], directions[0]
			}
			for i, w := range append(directions, directions...) {
				w.from.Outbound <- w.packet
				select {
				case got := <-w.to.Inbound:
					if !bytes.Equal(got, w.packet) {
						t.Errorf("packet %d: got %s, want %s", i, hex.EncodeToString(got), hex.EncodeToString(w.packet))
					}
				case <-time.After(time.Minute):
					t.Fatalf("packet %d did not arrive", i)
				}
			}
		})
	}
}

// TestReceiveErrors: a socket is read again even after many errors: without it, the node would receive nothing,
// unnoticed.
func TestReceiveErrors(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		dev := &Device{log: silent()}
		dev.pools.init(messageSize(wg.DefaultMTU), 1)
		calls := 0
		dev.receiver(1, func([][]byte, []int, []conn.Endpoint) (int, error) {
			calls++
			if calls <= 100 {
				return 0, syscall.ENOMEM
			}
			return 0, net.ErrClosed
		})
		if calls != 101 {
			t.Errorf("the receiver gave up after %d calls", calls)
		}
	})
}

// TestControl: a message of a Route arrives at the other Route, and not as a packet.
func TestControl(t *testing.T) {
	pair := udpPair(t, directMessages)
	peer := pair[0].peer
	message := []byte{0, 1, 2, 3}
	send := func(datagram []byte) error { return peer.route.Send([][]byte{datagram}) }
	if err := peer.SendControl(message, send); err == nil {
		t.Error("a message is sent without a session")
	}
	pair[1].ping(t, pair[0])
	pair[0].ping(t, pair[1])
	must(t, peer.SendControl(message, send))
	select {
	case got := <-pair[1].peer.route.(*roaming).control:
		if !bytes.Equal(got, append(message, make([]byte, wg.PaddingMultiple-len(message))...)) {
			t.Errorf("got %x", got)
		}
	case <-time.After(time.Minute):
		t.Fatal("the message did not arrive")
	}
	select {
	case p := <-pair[1].tun.Inbound:
		t.Errorf("packet %x arrived", p)
	default:
	}
}
