package meshtest

import (
	"net/netip"
	"strings"
	"testing"
)

// A program for version 0.1 can still print the datagrams.
func TestOldNames(t *testing.T) {
	n := NewNetwork()
	to := netip.MustParseAddrPort("192.0.2.2:1")
	if err := n.Bind(netip.MustParseAddrPort("192.0.2.1:1")).Send([][]byte{{1}}, Endpoint(to)); err != nil {
		t.Fatal(err)
	}
	if got := n.Conversation(); !strings.Contains(got, to.String()) {
		t.Errorf("the conversation is %q", got)
	}
}
