package netstack

import (
	"errors"
	"io"
	"net/netip"
	"testing"
)

// An empty packet stands in for the end that Linux reports too early. A reader cannot tell them apart.
func TestPipeDeliversLastFrame(t *testing.T) {
	a, b := socketPair(t)
	defer b.Close()
	task := netip.MustParseAddr("10.0.0.2")
	from, to := &packetPipe{conn: a}, &packetPipe{conn: b}
	from.writeFrame(nil)
	from.writeFrame(append([]byte{frameGone}, task.AsSlice()...))
	a.Close()
	var got netip.Addr
	if err := to.read(nil, func(gone netip.Addr) { got = gone }); got != task || !errors.Is(err, io.EOF) {
		t.Errorf("got %v, and then %v", got, err)
	}
}
