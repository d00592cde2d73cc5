package mesh

import (
	"net"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestW3SegmentationDamages: the self-test passes on a kernel that splits datagrams correctly, and fails on one that
// does not.
func TestW3SegmentationDamages(t *testing.T) {
	from, err := loopbackSocket()
	if err != nil {
		t.Fatal(err)
	}
	defer from.close()
	if !from.gso.Load() {
		skiptest.Lacks(t, "this kernel has no UDP segmentation offload (Linux 4.18)")
	}
	to, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	if !arriveIntact(from, to) {
		t.Error("this kernel corrupts datagrams")
	}
	// The result of a kernel that does not split several equal datagrams.
	if _, err := from.conn.WriteTo(make([]byte, 2400), to.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	if arriveIntact(from, to) {
		t.Error("a corrupted datagram is not noticed")
	}
}

// TestOffloads: datagrams arrive with each of the offloads switched off.
func TestOffloads(t *testing.T) {
	for _, o := range []Offloads{{}, {NoSend: true}, {NoReceive: true}, {NoSend: true, NoReceive: true}} {
		s, err := loopbackSocket()
		if err != nil {
			t.Fatal(err)
		}
		before := s.gso.Load()
		o.apply(s)
		got, want := s.gso.Load(), before && !o.NoSend
		if got != want {
			t.Errorf("%+v: segmentation is on: %v, want %v", o, got, want)
		}
		to, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		if !arriveIntact(s, to) {
			t.Errorf("%+v: datagrams arrive changed", o)
		}
		to.Close()
		s.close()
	}
}
