package packet

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

// superPacket returns a TCP super-packet with a partial checksum, as a task's kernel sends it.
func superPacket(v6 bool, options, payload []byte, flags uint8, size int) Packet {
	src, dst := "10.0.16.2:4000", "10.0.16.3:80"
	if v6 {
		src, dst = "[fd00:16::2]:4000", "[fd00:16::3]:80"
	}
	ip := netstacktest.Segment(src, dst, 0xfffffff0, 7, flags, append(append([]byte(nil), options...), payload...))
	_, h, _ := Parse(ip)
	ip[h.L4+12] = byte((tcpLen + len(options)) / 4 << 4)
	p, _ := Copy(ip)
	p.Vnet = VnetHeader(netstacktest.Partial(p.IP))
	if size > 0 {
		p.Vnet.GSOType, p.Vnet.GSOSize = unix.VIRTIO_NET_HDR_GSO_TCPV4, uint16(size)
		if v6 {
			p.Vnet.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV6
		}
	}
	return p
}

func splitAll(p Packet) [][]byte {
	var s Splitter
	if !s.Begin(p, DefaultMTU) {
		return nil
	}
	var out [][]byte
	buf := make([]byte, MaxSize)
	for s.More() && s.Left() > 0 {
		n := s.Next(buf)
		out = append(out, append([]byte(nil), buf[:n]...))
	}
	return out
}

func check(t interface {
	Helper()
	Fatal(args ...any)
}, v VnetHeader, ip []byte) {
	t.Helper()
	if err := netstacktest.Check(netstacktest.Header(v), ip); err != nil {
		t.Fatal(err)
	}
}

// TestSplitAndMerge cuts random super-packets, checks each segment, and merges them to the super-packet again.
func TestSplitAndMerge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v6 := rapid.Bool().Draw(t, "v6")
		size := rapid.IntRange(minGSO, 1340).Draw(t, "size")
		n := rapid.IntRange(1, min(MaxSize-120, size*MaxParts)).Draw(t, "payload")
		options := make([]byte, 4*rapid.IntRange(0, 3).Draw(t, "options"))
		for i := range options {
			options[i] = 1 // no operation
		}
		flags := uint8(ACK)
		if rapid.Bool().Draw(t, "push") {
			flags |= PSH
		}
		payload := make([]byte, n)
		rng := rand.New(rand.NewPCG(uint64(n), uint64(size)))
		for i := range payload {
			payload[i] = byte(rng.Uint32())
		}
		p := superPacket(v6, options, payload, flags, size)
		want := append([]byte(nil), p.IP...)
		segs := splitAll(p)
		if len(segs) != (n+size-1)/size {
			t.Fatalf("%d segments, want %d", len(segs), (n+size-1)/size)
		}
		var m Merger
		for i, s := range segs {
			check(t, VnetHeader{}, s)
			_, h, _ := Parse(s)
			if last := i == len(segs)-1; (!last && h.Flags != flags&^PSH) || (last && h.Flags != flags) {
				t.Fatalf("flags %02x", h.Flags)
			}
			if !m.Add(s) {
				t.Fatal("the merger refused a segment")
			}
		}
		m.Finish()
		if len(m.items) != 1 {
			t.Fatalf("%d super-packets", len(m.items))
		}
		o := &m.items[0]
		got := bytes.Join(m.Parts(o, nil), nil)
		if len(segs) == 1 {
			return // nothing was merged, so the checksum is still a finished one
		}
		if int(o.Vnet.GSOSize) != size || !o.Vnet.NeedsCsum() {
			t.Fatalf("header %+v", o.Vnet)
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("merged\n%x\nwant\n%x", got[:80], want[:80])
		}
		if p, _ := m.Copy(o); !bytes.Equal(p.IP, want) {
			t.Fatal("the copy differs")
		} else {
			p.Release()
		}
	})
}

func TestSplitFlags(t *testing.T) {
	p := superPacket(false, nil, make([]byte, 3000), ACK|PSH|FIN|CWR, 1000)
	var got []byte
	for _, s := range splitAll(p) {
		got = append(got, s[ipv4Len+13])
	}
	if want := []byte{ACK | CWR, ACK, ACK | PSH | FIN}; !bytes.Equal(got, want) {
		t.Errorf("flags %x, want %x", got, want)
	}
}

func TestSplitUDP(t *testing.T) {
	for _, v := range []string{"10.0.16.2:1", "[fd00:16::2]:1"} {
		p, _ := Copy(netstacktest.Datagram(v, v, bytes.Repeat([]byte("x"), 2500)))
		p.Vnet = VnetHeader(netstacktest.Partial(p.IP))
		p.Vnet.GSOType, p.Vnet.GSOSize = unix.VIRTIO_NET_HDR_GSO_UDP_L4, 1000
		sizes := []int{}
		for _, s := range splitAll(p) {
			check(t, VnetHeader{}, s)
			_, h, _ := Parse(s)
			if int(binary.BigEndian.Uint16(s[h.L4+4:])) != len(s)-h.L4 {
				t.Error("wrong UDP length")
			}
			sizes = append(sizes, len(s)-h.L4-udpLen)
		}
		if len(sizes) != 3 || sizes[0] != 1000 || sizes[2] != 500 {
			t.Errorf("sizes %v", sizes)
		}
	}
}

func TestSplitClampsSegmentsToTheMTU(t *testing.T) {
	for _, s := range splitAll(superPacket(true, nil, make([]byte, 20000), ACK, 8900)) {
		if len(s) > DefaultMTU {
			t.Fatalf("segment of %d bytes", len(s))
		}
	}
}

func TestSplitRefuses(t *testing.T) {
	used := BufferBytes()
	for name, change := range map[string]func(*Packet){
		"empty segments":         func(p *Packet) { p.Vnet.GSOSize = 0 },
		"tiny segments":          func(p *Packet) { p.Vnet.GSOSize = minGSO - 1 },
		"other IP version":       func(p *Packet) { p.Vnet.GSOType = unix.VIRTIO_NET_HDR_GSO_TCPV6 },
		"unknown kind":           func(p *Packet) { p.Vnet.GSOType = 3 },
		"no checksum":            func(p *Packet) { p.Vnet.Flags = 0 },
		"checksum elsewhere":     func(p *Packet) { p.Vnet.CsumOffset = 6 },
		"checksum far outside":   func(p *Packet) { p.Vnet.CsumStart = 65000 },
		"truncated":              func(p *Packet) { p.IP = p.IP[:30] },
		"wrong length in header": func(p *Packet) { p.IP[2], p.IP[3] = 0xff, 0xff },
	} {
		p := superPacket(false, nil, make([]byte, 3000), ACK, 1000)
		change(&p)
		if segs := splitAll(p); segs != nil {
			t.Errorf("%s: %d segments", name, len(segs))
		}
	}
	if now := BufferBytes(); now != used {
		t.Errorf("buffers of %d bytes are in use, were %d", now, used)
	}
}

func BenchmarkSplit(b *testing.B) {
	payload := make([]byte, 64000)
	out := make([]byte, MaxSize)
	b.SetBytes(int64(len(payload)))
	b.ReportAllocs()
	model := superPacket(false, nil, payload, ACK|PSH, 1368)
	defer model.Release()
	for b.Loop() {
		p, _ := New(len(model.IP))
		copy(p.IP, model.IP)
		p.Vnet = model.Vnet
		var s Splitter
		if !s.Begin(p, DefaultMTU) {
			b.Fatal("refused")
		}
		for s.More() {
			s.Next(out)
		}
	}
}

// The mesh asks for as many buffers as are left, so it would never get to the end of a packet that counts as none.
func TestSuperPacketWithoutData(t *testing.T) {
	if got := splitAll(superPacket(false, nil, nil, ACK, 1000)); len(got) != 1 {
		t.Errorf("it has become %d packets, want 1", len(got))
	}
}
