package command

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// spareLife is how long a spare connection waits to be used. A node closes one that sends nothing for 10 seconds.
const spareLife = 8 * time.Second

// ExpectConnections says how many connections a command will need. To a node on another machine, they are all opened
// with the first one, so that no later request waits for a handshake. It has no effect after the first request.
func (p *Program) ExpectConnections(count int) {
	p.spares.mu.Lock()
	defer p.spares.mu.Unlock()
	p.spares.wanted = max(p.spares.wanted, count)
}

// spares are the connections that a command opens before it needs them. The zero value is ready.
type spares struct {
	running sync.WaitGroup

	mu     sync.Mutex
	wanted int
	// unused has an entry for each address that was dialed.
	unused map[string][]*spare
	all    []*spare
}

// dialer returns dial with spare connections. address identifies the node, and probes is how many connections the
// choice of a manager uses up.
func (s *spares) dialer(address string, probes int, dial dialFunc) dialFunc {
	return func(ctx context.Context) (net.Conn, error) {
		for {
			next := s.next(address, probes, dial)
			if next == nil {
				return dial(ctx)
			}
			if conn, err := next.take(ctx); conn != nil || err != nil {
				return conn, err
			}
		}
	}
}

// next returns a spare connection, or nil. The first call for an address starts to open them, and returns nil.
func (s *spares) next(address string, probes int, dial dialFunc) *spare {
	s.mu.Lock()
	defer s.mu.Unlock()

	unused, wasDialed := s.unused[address]
	if len(unused) > 0 {
		s.unused[address] = unused[1:]
		return unused[0]
	}
	if wasDialed || s.wanted == 0 {
		return nil
	}

	for range s.wanted + probes - 1 { // the caller opens one
		ctx, cancel := context.WithCancel(context.Background())
		one := &spare{cancel: cancel, wanted: make(chan struct{}), result: make(chan dialResult), ended: ctx.Done()}
		s.running.Go(func() { one.run(ctx, dial) })
		unused = append(unused, one)
	}
	if s.unused == nil {
		s.unused = map[string][]*spare{}
	}
	s.unused[address] = unused
	s.all = append(s.all, unused...)
	return nil
}

// close closes the connections that were not used.
func (s *spares) close() {
	s.mu.Lock()
	for _, one := range s.all {
		one.cancel()
	}
	s.mu.Unlock()

	s.running.Wait()
}

// spare is one connection, from its dial until it is taken or has ended.
type spare struct {
	cancel context.CancelFunc
	ended  <-chan struct{}
	// wanted is closed by take, which then receives the result.
	wanted chan struct{}
	result chan dialResult
}

type dialResult struct {
	conn net.Conn
	err  error
}

// take returns the connection, or the error of a dial that was still in progress. It returns neither if the connection
// has ended before.
func (s *spare) take(ctx context.Context) (net.Conn, error) {
	defer s.cancel()
	close(s.wanted)

	select {
	case r := <-s.result:
		return r.conn, r.err
	case <-s.ended:
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *spare) run(ctx context.Context, dial dialFunc) {
	defer s.cancel()

	conn, err := dial(ctx)
	if err != nil {
		select {
		case <-s.wanted:
			s.hand(dialResult{err: err})
		default:
		}
		return
	}

	if !s.staysOpen(conn) || !s.hand(dialResult{conn: conn}) {
		_ = conn.Close()
	}
}

// hand reports whether take has received a result.
func (s *spare) hand(r dialResult) bool {
	select {
	case s.result <- r:
		return true
	case <-s.ended:
		return false
	}
}

// staysOpen waits until the connection is wanted, and reports whether it is still usable. A change that is sent on a
// connection which the node has closed would fail with an unknown outcome.
func (s *spare) staysOpen(conn net.Conn) bool {
	read := make(chan error, 1)
	go func() {
		_, err := conn.Read(make([]byte, 1))
		read <- err
	}()

	isWanted := false
	select {
	case <-read:
		return false
	case <-s.wanted:
		isWanted = true
	case <-s.ended:
	case <-time.After(spareLife):
	}

	if conn.SetReadDeadline(time.Now()) != nil {
		return false
	}
	timeout, ok := errors.AsType[net.Error](<-read)
	wasSilent := ok && timeout.Timeout()
	return isWanted && wasSilent && conn.SetReadDeadline(time.Time{}) == nil
}
