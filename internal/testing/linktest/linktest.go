// Package linktest puts a slow network link between a client and a server, and counts what crosses it.
//
// The link is a relay for streams, so it needs no privileges and works with any protocol. It delays data, limits its
// rate, and charges each connection a round trip for TCP's handshake. It has no loss, slow start or packet headers.
//
// Round trips are counted by cause, not by the clock: what a client sends is one round trip further than the last
// response that it has received on any connection. So a slow server does not change the count. Requests that are sent
// together count once, provided that all leave before the first response arrives. Choose the RTT long enough for that,
// or use [Link.Connect] in a synctest bubble, where the count is exact and the delay costs no time. The count means
// little while a stream flows in both directions.
package linktest

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// Config describes a link.
type Config struct {
	// RTT is the round-trip time.
	RTT time.Duration
	// BitsPerSecond is the rate in each direction, for all connections together. Zero means no limit.
	BitsPerSecond int64
}

// Counts is what has crossed a link.
type Counts struct {
	// RoundTrips is the longest chain of round trips, each of which began after the one before had ended.
	RoundTrips int
	// Connections is the number of new connections.
	Connections int
	// Up is the bytes from the clients, and Down the bytes from the servers.
	Up, Down int64
}

// Link carries connections until its test ends. It is safe for concurrent use.
type Link struct {
	t       testing.TB
	config  Config
	running sync.WaitGroup

	mu sync.Mutex
	// counts belongs to the current measurement.
	counts *Counts
	// upFree and downFree are the times at which each direction will have sent all that it has accepted.
	upFree, downFree time.Time
}

// New returns a link without connections.
func New(t testing.TB, config Config) *Link {
	l := &Link{t: t, config: config, counts: new(Counts)}
	t.Cleanup(l.running.Wait)
	return l
}

// Measure calls do, and returns what has crossed the link meanwhile. Late responses to earlier requests are left out.
// Measurements must not overlap.
func (l *Link) Measure(do func()) Counts {
	l.mu.Lock()
	l.counts = new(Counts)
	l.mu.Unlock()

	do()

	l.mu.Lock()
	defer l.mu.Unlock()
	return *l.counts
}

// Relay returns an address on 127.0.0.1 that leads over the link to a server's TCP address.
func (l *Link) Relay(server string) string {
	l.t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		l.t.Fatalf("listen for a relay to %s: %v", server, err)
	}

	l.Forward(listener, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server)
	})
	return listener.Addr().String()
}

// Forward carries each connection of a listener over the link to a server, and closes the listener when the test ends.
// If dial fails, the client's connection is closed.
func (l *Link) Forward(listener net.Listener, dial func(context.Context) (net.Conn, error)) {
	ctx := l.t.Context()
	context.AfterFunc(ctx, func() { listener.Close() })

	l.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}

			c := l.open()
			l.running.Go(func() {
				server, err := dial(ctx)
				if err != nil {
					client.Close()
					return
				}
				c.carry(ctx, client, server)
			})
		}
	})
}

// Connect returns the client's end of a new connection in memory, which leads over the link to server.
func (l *Link) Connect(server net.Conn) net.Conn {
	client, relayed := net.Pipe()
	c := l.open()
	l.running.Go(func() { c.carry(l.t.Context(), relayed, server) })
	return client
}
