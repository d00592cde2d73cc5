package netstack

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

// Whatever is lost or overtaken, a datagram arrives whole or not at all.
func TestDatagramParts(t *testing.T) {
	const largestIPv4, largestIPv6 = 65507, 65527
	random := rand.New(rand.NewPCG(1, 2))
	header := peerDatagram{kind: udpToClient, flow: 7, task: noClient, client: noClient}
	var sender, receiver datagramParts
	var wire [][]byte
	sizes := []int{0, maxPeerPayload, maxPeerPayload + 1, largestIPv4, largestIPv6}
	const datagrams = 200
	for i := range datagrams {
		payload := bytes.Repeat([]byte{byte(i)}, sizes[i%len(sizes)])
		sender.split(header, payload, make([]byte, chunkSize), func(b []byte) {
			if len(b) > largestIPv4 {
				t.Fatalf("%d bytes become a datagram of %d", len(payload), len(b))
			}
			wire = append(wire, slices.Clone(b))
		})
	}
	deliver := func() (whole int) {
		for _, b := range wire {
			d, payload, _ := parsePeerDatagram(b)
			d, payload, ok := receiver.join(netip.MustParseAddr(node1), d, payload)
			if !ok {
				continue
			}
			whole++
			mixed := len(payload) > 0 && bytes.Count(payload, payload[:1]) != len(payload)
			if d != header || mixed || !slices.Contains(sizes, len(payload)) {
				t.Fatalf("got %+v with %d bytes", d, len(payload))
			}
		}
		return whole
	}
	if got := deliver(); got != datagrams {
		t.Errorf("%d of %d arrive", got, datagrams)
	}
	random.Shuffle(len(wire), func(i, j int) { wire[i], wire[j] = wire[j], wire[i] })
	wire = wire[:len(wire)*3/4]
	deliver()
}
