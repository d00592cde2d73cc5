package netstack

import (
	"context"
	"net/netip"
	"testing"
)

// A program for version 0.1 can still report the path MTU, and wait for idle tasks.
func TestOldNames(t *testing.T) {
	n, err := New(Config{Underlay: func(netip.Addr) int { return 1300 }})
	if err != nil {
		t.Fatal(err)
	}
	if got := n.fabric.cfg.PathMTU(netip.Addr{}); got != 1300 {
		t.Errorf("the path MTU is %d", got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	const tcp, udp = true, true
	if err := n.Quiet(ctx, nil, tcp, udp); err != nil {
		t.Error(err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
