package netstack

import (
	"errors"
	"net"
	"net/netip"
	"testing"
)

// What the threat model says about a task and its own machine.

// A task reaches a server that listens on all addresses, as a client on that machine. It does not reach one that
// listens on the loopback address, and from an internal network it reaches neither.
func TestEgressToOwnMachine(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		w := newTestWorld(t)
		n := w.node("100.127.0.1", nil)
		open, internal := w.task(n, "10.1.0.10"), w.task(n, "10.2.0.10")
		n.set(egressTables())
		for name, tt := range map[string]struct {
			task    *testTask
			listens string
			reached bool
		}{
			"all addresses":         {open, "0.0.0.0", true},
			"the machine's address": {open, outwardAddr.String(), true},
			"loopback":              {open, "127.0.0.1", false},
			"an internal network":   {internal, "0.0.0.0", false},
		} {
			t.Run(name, func(t *testing.T) {
				ln, err := net.Listen("tcp4", tt.listens+":0")
				if err != nil {
					t.Fatal(err)
				}
				defer ln.Close()
				to := netip.AddrPortFrom(outwardAddr, ln.Addr().(*net.TCPAddr).AddrPort().Port())
				c, err := tt.task.dial(t.Context(), to.String())
				if err == nil {
					defer c.abort()
				}
				if !tt.reached {
					if !errors.Is(err, errRefused) {
						t.Errorf("got %v, want refused", err)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				served, err := ln.Accept()
				if err != nil {
					t.Fatal(err)
				}
				defer served.Close()
				if from := served.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap(); from != outwardAddr {
					t.Errorf("the server sees the client %s, want %s", from, outwardAddr)
				}
			})
		}
	})
}
