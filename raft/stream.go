package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxRequest holds a full AppendEntries: maxAppend entries, each with its frame, and the head.
	maxRequest = maxAppend*(state.MaxBatch+1<<10) + 64<<10
	maxAnswer  = 64 << 10
	// maxInbound is how many connections from other managers are accepted: each peer has a handful.
	maxInbound  = 128
	dialTimeout = 2 * time.Second
	// stallTimeout is how long a peer may pause inside a request, or leave an answer unread.
	stallTimeout = 30 * time.Second
)

// stream adapts Stream to hashicorp/raft. It limits incoming connections and messages, reports the advertised address
// as its own, records when each manager answers, and closes all its connections when it is closed.
type stream struct {
	inner  Stream
	addr   advertised
	locate func(id string) string // may be nil
	log    *slog.Logger

	dialing sync.WaitGroup
	closed  chan struct{}
	// hangups receives a value when a peer has ended a connection (capacity 1).
	hangups chan struct{}

	mu      sync.Mutex
	ended   bool
	conns   map[*conn]struct{}
	inbound int
	// answers has a channel for each manager, closed at its next answer.
	answers map[string]chan struct{}
	// answered is when each manager last answered.
	answered map[string]time.Time
}

// advertised is the address that peers use, which may differ from the one listened on.
type advertised string

func (advertised) Network() string  { return "tcp" }
func (a advertised) String() string { return string(a) }

func newStream(inner Stream, addr string, locate func(id string) string, log *slog.Logger) *stream {
	return &stream{
		inner:    inner,
		addr:     advertised(addr),
		locate:   locate,
		log:      log,
		closed:   make(chan struct{}),
		hangups:  make(chan struct{}, 1),
		conns:    map[*conn]struct{}{},
		answers:  map[string]chan struct{}{},
		answered: map[string]time.Time{},
	}
}

func (s *stream) Addr() net.Addr { return s.addr }

// Accept waits for a connection within the limit; those beyond it are closed.
func (s *stream) Accept() (net.Conn, error) {
	for {
		c, err := s.inner.Accept()
		if err != nil {
			return nil, fmt.Errorf("accept from manager: %w", err)
		}
		if in := s.admit(c, "", scanner{max: maxRequest, requests: true}); in != nil {
			return in, nil
		}
		s.log.Warn("connection refused: too many from managers", "peer", c.RemoteAddr())
		_ = c.Close()
	}
}

// Dial connects to the manager at a peerAddress.
func (s *stream) Dial(at hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	type result struct {
		c   net.Conn
		err error
	}
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return nil, net.ErrClosed
	}
	s.dialing.Add(1)
	s.mu.Unlock()
	done := make(chan result, 1)
	go func() {
		defer s.dialing.Done()
		id, addr := splitPeerAddress(string(at))
		c, err := s.find(id, addr, min(timeout, dialTimeout))
		if err != nil {
			done <- result{nil, fmt.Errorf("dial manager %s: %w", addr, err)}
			return
		}
		out := s.admit(c, cmp.Or(id, addr), scanner{max: maxAnswer})
		if out == nil {
			_ = c.Close()
			done <- result{nil, net.ErrClosed}
			return
		}
		done <- result{out, nil}
	}()
	select {
	case r := <-done:
		return r.c, r.err
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// find dials a manager at its latest known address, then at that of the configuration.
func (s *stream) find(id, addr string, timeout time.Duration) (net.Conn, error) {
	if id != "" && s.locate != nil {
		if last := s.locate(id); last != "" && last != addr {
			if c, err := s.inner.Dial(id, last, timeout); err == nil {
				return c, nil
			}
		}
	}
	return s.inner.Dial(id, addr, timeout)
}

// admit registers a connection, or returns nil when there are too many. to is the ID that was dialled, empty for
// inbound connections.
func (s *stream) admit(c net.Conn, to string, sc scanner) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return nil
	}
	if to == "" {
		if s.inbound >= maxInbound {
			return nil
		}
		s.inbound++
	}
	w := &conn{Conn: c, stream: s, to: to, in: sc}
	s.conns[w] = struct{}{}
	return w
}

func (s *stream) forget(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.conns[c]; !ok {
		return
	}
	delete(s.conns, c)
	if c.to == "" {
		s.inbound--
	}
}

// recordAnswer records an answer from a manager and wakes those that wait for it.
func (s *stream) recordAnswer(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.answered) > maxInbound {
		clear(s.answered)
	}
	s.answered[id] = time.Now()
	if ch, ok := s.answers[id]; ok {
		close(ch)
		delete(s.answers, id)
	}
}

// lastAnswer is when a manager last answered a request; zero for never.
func (s *stream) lastAnswer(id string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answered[id]
}

// awaitAnswer blocks until id answers a request after the call.
func (s *stream) awaitAnswer(ctx context.Context, id string) error {
	s.mu.Lock()
	ch, ok := s.answers[id]
	if !ok {
		ch = make(chan struct{})
		s.answers[id] = ch
	}
	s.mu.Unlock()
	select {
	case <-ch:
		return nil
	case <-s.closed:
		return ErrStopped
	case <-ctx.Done():
		return fmt.Errorf("wait for an answer from %s: %w", id, context.Cause(ctx))
	}
}

// Close ends the listener and all connections.
func (s *stream) Close() error {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return nil
	}
	s.ended = true
	close(s.closed)
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	err := s.inner.Close()
	for _, c := range conns {
		_ = c.Close()
	}
	return err
}

// wait blocks until no dial is in progress. Call it after Close.
func (s *stream) wait() { s.dialing.Wait() }

// conn checks the lengths of the messages that it reads, and ends when one is too long.
type conn struct {
	net.Conn
	stream *stream
	to     string
	in     scanner // of the reading goroutine
	// answered is set by the answer to a snapshot, after which the connection is closed.
	answered atomic.Bool
}

func (c *conn) Read(p []byte) (int, error) {
	if c.answered.Load() {
		return 0, io.EOF
	}
	if c.to == "" { // of outbound ones hashicorp/raft itself sets the deadlines
		var limit time.Time
		if !c.in.between() {
			limit = time.Now().Add(stallTimeout)
		}
		if err := c.SetReadDeadline(limit); err != nil {
			return 0, err
		}
	}
	n, err := c.Conn.Read(p)
	if err != nil && c.to == "" {
		wakeup.Send(c.stream.hangups)
	}
	before := c.in.messages
	if bad := c.in.scan(p[:n]); bad != nil {
		_ = c.Close()
		return 0, errors.Join(bad, err)
	}
	if c.to != "" && c.in.messages > before {
		c.stream.recordAnswer(c.to)
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	if c.to == "" {
		if c.in.streaming {
			c.answered.Store(true)
		}
		if err := c.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(p)
}

func (c *conn) Close() error {
	c.stream.forget(c)
	return c.Conn.Close()
}
