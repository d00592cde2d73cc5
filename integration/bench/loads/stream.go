package loads

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// block is how much a stream reads or writes at a time.
const block = 128 << 10

const dialTimeout = 5 * time.Second

// open connects to the server, and sends the purpose of the connection.
func open(ctx context.Context, addr string, op byte) (*net.TCPConn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	tcp := conn.(*net.TCPConn)
	if _, err := tcp.Write([]byte{op}); err != nil {
		tcp.Close()
		return nil, err
	}
	return tcp, nil
}

// pump reads or writes until that fails, and counts the bytes.
func pump(move func([]byte) (int, error), moved *atomic.Int64) error {
	for b := make([]byte, block); ; {
		n, err := move(b)
		moved.Add(int64(n))
		if err != nil {
			return err
		}
	}
}

func download(ctx context.Context, spec Spec) (Result, error) {
	var got atomic.Int64
	return gigabits(during(ctx, spec, local(&got), func(ctx context.Context) error {
		s, err := dial(ctx, spec)
		if err != nil {
			return err
		}
		defer s.reset()
		body, err := s.get(fmt.Sprint(pathGive, int64(endless)), "")
		if err != nil {
			return err
		}
		return pump(body.Read, &got)
	}))
}

// upload asks the server what has arrived: buffers on the way take megabytes that a line needs seconds for.
func upload(ctx context.Context, spec Spec) (Result, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	id := rand.Int64()
	asking, err := dial(ctx, spec)
	if err != nil {
		return Result{}, err
	}
	arrived := func() (n int64, at time.Duration, err error) {
		body, err := asking.get(fmt.Sprint(pathTaken, id), "")
		if err == nil {
			_, err = fmt.Fscanln(body, &n, &at)
		}
		return n, at, err
	}
	return gigabits(during(ctx, spec, arrived, func(ctx context.Context) error {
		s, err := dial(ctx, spec)
		if err != nil {
			return err
		}
		defer s.reset()
		err = s.send("POST", fmt.Sprint(pathTake, id), fmt.Sprintf("Content-Length: %d\r\n", int64(endless)))
		if err != nil {
			return err
		}
		return pump(s.Write, new(atomic.Int64))
	}))
}

func gigabits(r Result, err error) (Result, error) {
	r.Value *= 8 / 1e9
	r.Count *= 8 / 1e9
	return r, err
}

// repeat counts how often do succeeds, one call after another in each of the streams.
func repeat(ctx context.Context, spec Spec, do func(context.Context, Spec) error) (Result, error) {
	var done atomic.Int64
	return during(ctx, spec, local(&done), func(ctx context.Context) error {
		for {
			if err := do(ctx, spec); err != nil {
				return fmt.Errorf("connection %d: %w", done.Load()+1, err)
			}
			done.Add(1)
		}
	})
}

// once opens a connection, waits for the server's byte, and resets it, so that nothing remains in this side's table.
func once(ctx context.Context, spec Spec) error {
	c, err := open(ctx, spec.Addr, opOne)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetLinger(0); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Now().Add(dialTimeout)); err != nil {
		return err
	}
	_, err = io.ReadFull(c, make([]byte, 1))
	return err
}

// echo measures the round trip of a byte.
func echo(ctx context.Context, spec Spec) (Result, error) {
	c, err := open(ctx, spec.Addr, opEcho)
	if err != nil {
		return Result{}, err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(2*spec.For + dialTimeout)); err != nil {
		return Result{}, err
	}
	b := make([]byte, 1)
	var took []time.Duration
	begin := time.Now()
	for warm := spec.For / 5; time.Since(begin) < spec.For+warm; {
		at := time.Now()
		if _, err := c.Write(b); err != nil {
			return Result{}, err
		}
		if _, err := io.ReadFull(c, b); err != nil {
			return Result{}, err
		}
		if at.Sub(begin) > warm {
			took = append(took, time.Since(at))
		}
	}
	if len(took) == 0 {
		return Result{}, fmt.Errorf("no answer of %s within %v", spec.Addr, spec.For)
	}
	slices.Sort(took)
	us := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }
	return Result{Value: us(took[len(took)/2]), P99: us(took[len(took)*99/100])}, nil
}

// Keep opens spec.Streams idle connections, calls ready, and keeps them open until ctx ends.
func Keep(ctx context.Context, spec Spec, ready func()) error {
	for i := range spec.Streams {
		c, err := open(ctx, spec.Addr, opEcho)
		if err != nil {
			return fmt.Errorf("connection %d of %d: %w", i+1, spec.Streams, err)
		}
		defer c.Close()
		// The response shows that the connection is complete, along the whole path.
		if _, err := c.Write([]byte{0}); err != nil {
			return err
		}
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			return fmt.Errorf("connection %d of %d: %w", i+1, spec.Streams, err)
		}
	}
	ready()
	<-ctx.Done()
	return nil
}
