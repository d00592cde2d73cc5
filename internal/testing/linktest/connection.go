package linktest

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

const (
	// chunkSize is the most bytes that travel together, and chunksInFlight the most chunks of a stream on their way.
	chunkSize      = 16 << 10
	chunksInFlight = 4096
	// readAhead is how much data may wait for a busy link. It keeps the link busy although timers fire late.
	readAhead = 20 * time.Millisecond
)

// trip is a round trip of a measurement. Its number is its place in the chain of round trips that led to it.
type trip struct {
	counts *Counts
	number int
}

// chunk is data on its way. The last chunk of a stream has none.
type chunk struct {
	data    []byte
	trip    trip
	arrival time.Time
}

// connection is a connection over a link. The link's mutex guards it.
type connection struct {
	link *Link
	// handshake is the connection's first round trip, and established the time of its end.
	handshake   trip
	established time.Time
	// request is the round trip of the last data that has reached the server.
	request trip
}

// open begins the handshake of a new connection.
func (l *Link) open() *connection {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.counts.Connections++
	handshake := trip{l.counts, l.counts.RoundTrips + 1}
	return &connection{
		link:        l,
		handshake:   handshake,
		established: time.Now().Add(l.config.RTT),
		request:     trip{l.counts, handshake.number + 1}, // for a server that speaks first
	}
}

// carry copies both streams until they or ctx end, and closes both connections.
func (c *connection) carry(ctx context.Context, client, server net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() {
		client.Close()
		server.Close()
	})

	up := make(chan chunk, chunksInFlight)
	down := make(chan chunk, chunksInFlight)
	var streams sync.WaitGroup
	streams.Go(func() { c.send(ctx, client, up, c.sendRequest) })
	streams.Go(func() { deliver(ctx, server, up, c.requestArrives) })
	streams.Go(func() {
		waitUntil(ctx, c.established.Add(c.link.config.RTT/2)) // the server accepts after the handshake's last packet
		c.send(ctx, server, down, c.sendResponse)
	})
	streams.Go(func() { deliver(ctx, client, down, c.responseArrives) })
	streams.Wait()
}

// send reads a stream as fast as the link carries it. depart returns the trip of so many bytes, and when they have
// left.
func (c *connection) send(ctx context.Context, from net.Conn, to chan<- chunk, depart func(int) (trip, time.Time)) {
	defer close(to)
	buffer := make([]byte, chunkSize)
	for {
		n, err := from.Read(buffer)
		if n == 0 && err == nil {
			continue
		}

		trip, left := depart(n)
		to <- chunk{bytes.Clone(buffer[:n]), trip, left.Add(c.link.config.RTT / 2)}
		if n == 0 {
			return
		}
		waitUntil(ctx, left.Add(-readAhead))
	}
}

// deliver writes each chunk at its time, and then passes on the end of the stream.
func deliver(ctx context.Context, to net.Conn, from <-chan chunk, arrives func(trip)) {
	for next := range from {
		waitUntil(ctx, next.arrival)
		if len(next.data) == 0 {
			continue
		}

		arrives(next.trip)
		if _, err := to.Write(next.data); err != nil {
			break
		}
	}

	if half, ok := to.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	} else {
		to.Close()
	}
	for range from { // the receiver is gone, and the sender must not block before it learns that
	}
}

func (c *connection) sendRequest(size int) (trip, time.Time) {
	l := c.link
	l.mu.Lock()
	defer l.mu.Unlock()

	l.counts.Up += int64(size)
	completed := l.counts.RoundTrips
	if c.handshake.counts == l.counts {
		completed = max(completed, c.handshake.number)
	}

	// Data that waits for its handshake does not hold up the other connections.
	l.upFree = l.transmit(l.upFree, size)
	return trip{l.counts, completed + 1}, later(l.upFree, c.established)
}

func (c *connection) requestArrives(request trip) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	c.request = request
}

func (c *connection) sendResponse(size int) (trip, time.Time) {
	l := c.link
	l.mu.Lock()
	defer l.mu.Unlock()

	c.request.counts.Down += int64(size)
	l.downFree = l.transmit(l.downFree, size)
	return c.request, l.downFree
}

func (c *connection) responseArrives(response trip) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	response.counts.RoundTrips = max(response.counts.RoundTrips, response.number)
}

// transmit returns the time at which a direction has sent size more bytes, if it is busy until free.
func (l *Link) transmit(free time.Time, size int) time.Time {
	start := later(free, time.Now())
	if l.config.BitsPerSecond == 0 {
		return start
	}
	return start.Add(time.Duration(size) * 8 * time.Second / time.Duration(l.config.BitsPerSecond))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func waitUntil(ctx context.Context, t time.Time) {
	select {
	case <-time.After(time.Until(t)):
	case <-ctx.Done():
	}
}
