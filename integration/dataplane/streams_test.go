package dataplane

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

// marker is in everything that tasks send to each other.
const marker = "this must not be readable on the wire"

// payload returns what a client sends in a round: random bytes, so that bytes in the wrong place are noticed.
func payload(seed uint64) []byte {
	r := rand.New(rand.NewPCG(seed, seed))
	b := make([]byte, 64<<10)
	for i := 0; i < len(b); i += 1024 {
		for j := range 1024 {
			b[i+j] = byte(r.Uint32())
		}
		copy(b[i:], marker)
	}
	return b
}

// echo serves until the end of the test, and returns what it receives.
func (w *world) echo(l net.Listener) {
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(2 * patience)) // the client gives up first
				_, _ = io.Copy(c, c)
			})
		}
	})
	w.t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})
}

// streams are connections whose clients send a payload and receive it again, round after round.
type streams struct {
	w     *world
	conns []*stream
}

type stream struct {
	name    string
	conn    net.Conn
	payload []byte
	err     error // the first one; then the stream is no longer used
}

// dial opens n streams from a task to an address.
func (s *streams) dial(from *task, to netip.Addr, n int) {
	s.w.t.Helper()
	s.open(fmt.Sprintf("%s → %s", from.addr, to), n, func(ctx context.Context) (net.Conn, error) {
		return from.Dial(ctx, netip.AddrPortFrom(to, 80))
	})
}

// dialPublished opens n streams from this host to the published port of a node.
func (s *streams) dialPublished(at *node, n int) {
	s.w.t.Helper()
	to := netip.AddrPortFrom(at.host, s.w.port).String()
	s.open("published "+to, n, func(ctx context.Context) (net.Conn, error) {
		for deadline := time.Now().Add(patience); ; time.Sleep(time.Millisecond) { // the port opens with the tables
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", to)
			if err == nil || time.Now().After(deadline) {
				return c, err
			}
		}
	})
}

func (s *streams) open(name string, n int, dial func(context.Context) (net.Conn, error)) {
	s.w.t.Helper()
	ctx, cancel := context.WithTimeout(s.w.t.Context(), patience)
	defer cancel()
	for range n {
		c, err := dial(ctx)
		if err != nil {
			s.w.t.Fatalf("%s: %v", name, err)
		}
		s.w.t.Cleanup(func() { c.Close() })
		s.conns = append(s.conns, &stream{name: name, conn: c, payload: payload(uint64(len(s.conns)))})
	}
}

// round lets all streams send and receive, and calls during meanwhile.
func (s *streams) round(during func()) {
	var all sync.WaitGroup
	for _, k := range s.conns {
		if k.err == nil {
			all.Go(func() { k.err = k.roundTrip(s.w.senders) })
		}
	}
	during()
	all.Wait()
}

// errGarbled is an error that no fault of the network may cause.
var errGarbled = errors.New("the received bytes differ from those that were sent")

// explain adds the state of the tasks' senders to a timeout. gVisor's timeout becomes os.ErrDeadlineExceeded, too.
func explain(err error, senders func() string) error {
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return fmt.Errorf("%w; tasks with unacknowledged data:\n%s", os.ErrDeadlineExceeded, senders())
	}
	return err
}

func (k *stream) roundTrip(senders func() string) error {
	if err := k.conn.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() {
		_, err := k.conn.Write(k.payload)
		sent <- err
	}()
	received := make([]byte, len(k.payload))
	n, err := io.ReadFull(k.conn, received)
	if err != nil {
		err = fmt.Errorf("receive: %w", explain(err, senders))
		k.conn.Close() // otherwise Write may block
		<-sent
	} else {
		err = <-sent
	}
	if !bytes.Equal(received[:n], k.payload[:n]) {
		return errGarbled
	}
	return err
}

// end closes all streams. The test fails for each that has had an error.
func (s *streams) end() {
	s.w.t.Helper()
	var all sync.WaitGroup
	for _, k := range s.conns {
		if k.err == nil {
			all.Go(func() { k.err = k.finish(s.w.senders) })
		}
	}
	all.Wait()
	for _, k := range s.conns {
		if k.err != nil {
			s.w.t.Errorf("%s: %v", k.name, k.err)
		}
	}
}

func (k *stream) finish(senders func() string) error {
	defer k.conn.Close()
	if err := k.conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		return fmt.Errorf("close for writing: %w", err)
	}
	if n, err := io.Copy(io.Discard, k.conn); n > 0 || err != nil {
		return fmt.Errorf("after the end: %d bytes, %w", n, explain(err, senders))
	}
	return nil
}
