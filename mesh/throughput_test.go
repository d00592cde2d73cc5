package mesh

import (
	"context"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/tun/tuntest"
)

// streamEnd is a Device that sends one packet again and again, and counts those that arrive.
type streamEnd struct {
	tun.Device
	packet   []byte
	arrived  atomic.Int64
	progress chan struct{} // capacity 1: arrived has grown
}

func (e *streamEnd) BatchSize() int { return conn.IdealBatchSize }

func (e *streamEnd) Fill(bufs [][]byte, sizes []int, offset int) int {
	for i, buf := range bufs {
		sizes[i] = copy(buf[offset:], e.packet)
	}
	return len(bufs)
}

func (e *streamEnd) Write(bufs [][]byte, _ int) (int, error) {
	e.arrived.Add(int64(len(bufs)))
	select {
	case e.progress <- struct{}{}:
	default:
	}
	return len(bufs), nil
}

// await waits until n packets have arrived. After a second without any, it counts the rest as lost.
func (e *streamEnd) await(n int64) (lost int64) {
	for e.arrived.Load() < n {
		select {
		case <-e.progress:
		case <-time.After(time.Second):
			return n - e.arrived.Swap(n)
		}
	}
	return 0
}

// BenchmarkThroughput sends packets from one mesh to another over UDP on the loopback device. An operation is a burst.
// As with TCP, only a window of packets is on its way.
func BenchmarkThroughput(b *testing.B) {
	for _, c := range []struct {
		name                string
		size, burst, window int
	}{{"stream", 1420, 45, 135}, {"small", 100, 1, 32}} {
		b.Run(c.name, func(b *testing.B) {
			from, source, sink := streamBetweenMeshes(b, c.size)
			dev := from.live.Load()
			var sent, lost int64
			b.SetBytes(int64(c.size * c.burst))
			for b.Loop() {
				lost += sink.await(sent - int64(c.window-c.burst))
				dev.Send(c.burst, source)
				sent += int64(c.burst)
			}
			b.ReportMetric(float64(lost+sink.await(sent)), "lost")
		})
	}
}

// streamBetweenMeshes runs two meshes with a session, and returns the first and the Devices of both.
func streamBetweenMeshes(b *testing.B, size int) (from *Mesh, source, sink *streamEnd) {
	var meshes [2]*Mesh
	var ends [2]*streamEnd
	var peers [2]Peer
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	b.Cleanup(func() { cancel(); running.Wait() })
	loopback := netip.MustParseAddr("127.0.0.1")
	for i := range meshes {
		key, err := NewKey()
		check(err)
		ends[i] = &streamEnd{Device: tuntest.NewChannelTUN().TUN(), progress: make(chan struct{}, 1)}
		meshes[i], err = New(Config{Key: key, Listen: netip.AddrPortFrom(loopback, 0), Device: ends[i]})
		check(err)
		failed := make(chan error, 1)
		running.Go(func() { failed <- meshes[i].Run(ctx) })
		select {
		case <-meshes[i].Ready():
		case err := <-failed:
			b.Fatal(err)
		}
		peers[i] = Peer{
			Key:        key.Public(),
			Endpoint:   netip.AddrPortFrom(loopback, meshes[i].port()),
			AllowedIPs: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 127, 0, byte(i + 1)}), 32)},
		}
	}
	check(meshes[1].SetPeers(peers[:1]))
	check(meshes[0].SetPeers(peers[1:]))
	ends[0].packet = udp4(peers[0].AllowedIPs[0].Addr(), peers[1].AllowedIPs[0].Addr(), strings.Repeat("x", size-28))
	meshes[0].live.Load().Send(1, ends[0])
	select {
	case <-ends[1].progress:
	case <-time.After(time.Minute):
		b.Fatal("no packet arrives")
	}
	ends[1].arrived.Store(0)
	return meshes[0], ends[0], ends[1]
}
