package packet

import (
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/netstack/netstacktest"
)

func FuzzParse(f *testing.F) {
	for _, p := range netstacktest.Seeds() {
		f.Add(p)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		ip, h, ok := Parse(b)
		if !ok {
			return
		}
		if len(ip) > len(b) || h.L4 > len(ip) || (h.checksumAt() > 0 && h.checksumAt()+2 > len(ip)) {
			t.Fatalf("Parse goes beyond the packet: %+v", h)
		}
		DstPort(ip)
		if IsICMPError(ip, &h) {
			if q, ok := ParseQuote(ip, &h); ok {
				p := Packet{IP: ip}
				p.TranslateError(&h, &q, &[16]byte{1}, &[16]byte{2})
			}
		}
	})
}

func FuzzSplit(f *testing.F) {
	for _, p := range netstacktest.Seeds() {
		f.Add(p, []byte{1, 4, 0, 0, 100, 0, 40, 0, 16, 0})
		f.Add(p, []byte{1, 1, 0, 0, 8, 0, 20, 0, 16, 0})
		f.Add(p, []byte{1, 5, 0, 0, 200, 0, 20, 0, 6, 0})
	}
	f.Fuzz(func(t *testing.T, b, hdr []byte) {
		if len(hdr) < VnetLen || len(b) > MaxSize {
			return
		}
		p, _ := Copy(b)
		p.Vnet.Decode(hdr)
		n := 0
		for _, s := range splitAll(p) {
			n++
			if len(s) > maxSegment {
				t.Fatalf("segment of %d bytes", len(s))
			}
			if _, _, ok := Parse(s); !ok {
				t.Fatalf("a segment cannot be parsed: %x", s[:min(len(s), 80)])
			}
		}
		if n > MaxSize/minGSO {
			t.Fatalf("%d segments", n)
		}
		if used := BufferBytes(); used != 0 {
			t.Fatalf("buffers of %d bytes are still in use", used)
		}
	})
}

func FuzzMerge(f *testing.F) {
	for _, p := range netstacktest.Seeds() {
		f.Add(p, p)
	}
	a := netstacktest.Segment("10.0.16.4:80", "10.0.16.2:4000", 1, 9, ACK, []byte("first half, "))
	b := netstacktest.Segment("10.0.16.4:80", "10.0.16.2:4000", 13, 9, ACK|PSH, []byte("second half."))
	f.Add(a, b)
	f.Fuzz(func(t *testing.T, a, b []byte) {
		var m Merger
		for _, p := range [][]byte{a, b} {
			m.Add(append([]byte(nil), p...))
		}
		m.Finish()
		for i := range m.items {
			o := &m.items[i]
			if o.count > 1 {
				var whole []byte
				for _, part := range m.Parts(o, nil) {
					whole = append(whole, part...)
				}
				check(t, o.Vnet, whole)
			}
		}
	})
}

// TestCorpora makes sure that what the fuzzers found stays in the repository.
func TestCorpora(t *testing.T) {
	for _, name := range []string{"FuzzParse", "FuzzSplit", "FuzzMerge"} {
		if e, err := os.ReadDir("testdata/fuzz/" + name); err != nil || len(e) == 0 {
			t.Errorf("no corpus of %s: %v", name, err)
		}
	}
}
