package sandbox

import (
	"net"
	"net/netip"
	"slices"
	"testing"
)

// The kernel's data about a connection show whether its client is waiting for something.
func TestTrafficCount(t *testing.T) {
	client := netip.MustParseAddrPort("10.0.16.5:40000")
	for name, tc := range map[string]struct {
		diagSocket
		want Traffic
	}{
		"answered long ago": {
			diagSocket{lastSent: 3000, lastRecv: 3002}, Traffic{Connections: 1, Silent: 3000},
		},
		"a new request": {
			diagSocket{lastSent: 3000, lastRecv: 10}, Traffic{Connections: 1, Waiting: 1, Silent: 10},
		},
		"a request without an answer": {
			diagSocket{lastSent: 9000, lastRecv: 8000}, Traffic{Connections: 1, Silent: 8000},
		},
		"in the middle of an answer": {
			diagSocket{lastSent: 90, lastRecv: 700}, Traffic{Connections: 1, Answering: 1, Silent: 90},
		},
		"the task pauses a moment": {
			diagSocket{lastSent: 600, lastRecv: 1400}, Traffic{Connections: 1, Answering: 1, Silent: 600},
		},
		"a slow answer has ended": {
			diagSocket{lastSent: 1100, lastRecv: 2400}, Traffic{Connections: 1, Silent: 1100},
		},
		"a request in the same tick as the answer before it": {
			diagSocket{lastSent: 300, lastRecv: 300, lastAck: 300}, Traffic{Connections: 1, Waiting: 1, Silent: 300},
		},
		"an answer in the same tick as its request": {
			diagSocket{lastSent: 300, lastRecv: 300, lastAck: 260}, Traffic{Connections: 1, Silent: 300},
		},
		"a client that never pauses": {
			diagSocket{lastSent: 4, lastRecv: 4, lastAck: 4}, Traffic{Connections: 1, Silent: 4},
		},
		"there was no data yet": {
			diagSocket{lastSent: 5, lastRecv: 5, fresh: true}, Traffic{Connections: 1, Waiting: 1, Silent: 5},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := tc.diagSocket
			s.remote, s.timed = client, true
			got := Traffic{Silent: -1}
			got.count(s, true)
			if got != tc.want {
				t.Errorf("%+v, want %+v", got, tc.want)
			}
		})
	}
}

// The kernel counts in ticks, and takes the handshake for the last data sent. So the times do not show a request that
// has come with the handshake.
func TestRequestWithTheHandshakeWaits(t *testing.T) {
	const clients = 20
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for range clients {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write([]byte("request")); err != nil {
			t.Fatal(err)
		}
		served, err := ln.Accept() // the kernel may complete the handshake after Dial has returned
		if err != nil {
			t.Fatal(err)
		}
		defer served.Close()
	}
	var got Traffic
	err = diagAll(diagStates, func(s diagSocket) {
		s.remote = netip.MustParseAddrPort("10.0.16.5:40000")
		got.count(s, s.local.String() == ln.Addr().String())
	})
	if err != nil || got.Connections != clients || got.Waiting != clients {
		t.Errorf("%v, %v; want that all of %d wait", got, err, clients)
	}
}

func TestListeners(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if at := netip.MustParseAddrPort(ln.Addr().String()); !slices.Contains(listeners(), at) {
		t.Errorf("%v is missing in %v", at, listeners())
	}
	for line, want := range map[string]string{
		"0: 00000000:1F90 00000000:0000 0A 00000000:00000000":                                   "0.0.0.0:8080",
		"0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 0:0": "[::]:80",
		"1: 00000000:1F90 00000000:0000 01 00000000:00000000":                                   "",
		"sl  local_address rem_address   st":                                                    "",
		"0: 0:1 0:0 0A":                                                                         "",
	} {
		if at, ok := parseListener(line); ok != (want != "") || (ok && at.String() != want) {
			t.Errorf("%q: %v, %v; want %q", line, at, ok, want)
		}
	}
}
