package netstack

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net/netip"
	"testing"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Nodes with released versions exchange clients of published ports.
func TestGoldenPublished(t *testing.T) {
	const (
		task   = "00000000000000000000ffff0a00100a" + "0050"
		client = "20010db8000000000000000000000001" + "2328"
	)
	request := peerRequest{netip.MustParseAddrPort("10.0.16.10:80"), netip.MustParseAddrPort("[2001:db8::1]:9000")}
	datagram := peerDatagram{kind: udpToTask, flow: 1<<24 | 2, task: request.task, client: request.client}
	goldentest.CheckWords(t, map[string]any{
		"0106" + task + client:         hex.EncodeToString(request.append(nil)),
		"010101000002" + task + client: hex.EncodeToString(datagram.append(nil)),
		"2378":                         peerPort,
		"[1 2 3 4 5]":                  fmt.Sprint([]int{peerOK, peerUnknown, peerRefused, peerBusy, peerLate}),
		"[1 2 3]":                      fmt.Sprint([]int{udpToTask, udpToClient, udpFailed}),
	})
	if got, err := readPeerRequest(bytes.NewReader(unhex(t, "0106"+task+client))); err != nil || got != request {
		t.Errorf("request: %v, %v", got, err)
	}
	got, payload, ok := parsePeerDatagram(unhex(t, "010101000002"+task+client+"ff"))
	if !ok || got != datagram || len(payload) != 1 {
		t.Errorf("datagram: %v, %x, %t", got, payload, ok)
	}
}

// Nodes with released versions answer each other's probes of the path MTU.
func TestGoldenProbe(t *testing.T) {
	const ask, answer = "0102030400240000" + "0000000000000000", "0102030400240100"
	sent := make(chan []byte, 2)
	n1, n2 := newFabricNode(t, node1), newFabricNode(t, node2)
	for _, n := range []*fabricNode{n1, n2} {
		n.set(twoNetworks())
		n.mesh.Push(sending(func(batch [][]byte) { sent <- bytes.Clone(batch[0]) }))
		t.Cleanup(func() { n.mesh.Close() })
	}
	n1.paths.send(n1.self, n2.self, 0x01020304, 36, 36, probeRequest)
	for _, want := range []string{ask, answer} {
		packet := <-sent
		if ip := packet[wireOffset:]; ip[9] != 253 || hex.EncodeToString(ip[header.IPv4MinimumSize:]) != want {
			t.Errorf("protocol %d, %x, not %s", ip[9], ip[header.IPv4MinimumSize:], want)
		}
		if want == ask {
			if _, err := n2.mesh.Write([][]byte{packet}, wireOffset); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func unhex(t *testing.T, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The next version's agent takes over from this one's.
func TestGoldenHandover(t *testing.T) {
	goldentest.Check(t, "handover", goldentest.JSON[Handover]())
	goldentest.CheckWords(t, map[string]any{
		"[1 2]":        fmt.Sprint([]int{framePacket, frameGone}),
		"[1 2 4 8 16]": fmt.Sprint([]int{flowEstablished, flowClientFIN, flowServerFIN, flowRST, flowDead}),
	})
}
