package loads

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

// endless is the length of a body that outlasts every measurement.
const endless = 1 << 50

// session is an HTTP/1.1 connection. It costs less than net/http's client, which shares the processors with what is
// measured.
type session struct {
	net.Conn
	tcp  *net.TCPConn
	in   *bufio.Reader
	host string
	stop func() bool
}

// dial opens a session, which ends with ctx.
func dial(ctx context.Context, spec Spec) (*session, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", spec.Addr)
	if err != nil {
		return nil, err
	}
	s := &session{Conn: conn, tcp: conn.(*net.TCPConn), host: "bench"}
	if spec.Site != "" {
		// The certificate is from the authority of a swarm that exists only for this run.
		s.host, s.Conn = spec.Site, tls.Client(conn, &tls.Config{ServerName: spec.Site, InsecureSkipVerify: true})
	}
	s.in = bufio.NewReader(s.Conn)
	s.stop = context.AfterFunc(ctx, s.reset)
	return s, nil
}

// reset ends the session, and discards the data in its buffers.
func (s *session) reset() {
	_ = s.tcp.SetLinger(0) // it fails if the session has ended
	s.tcp.Close()
}

func (s *session) close() {
	s.stop()
	s.tcp.Close()
}

// send sends the head of a request. Each of the headers ends with CRLF.
func (s *session) send(method, path, headers string) error {
	_, err := fmt.Fprintf(s, "%s %s HTTP/1.1\r\nHost: %s\r\n%s\r\n", method, path, s.host, headers)
	return err
}

// get returns the body of a successful response.
func (s *session) get(path, headers string) (io.Reader, error) {
	if err := s.send("GET", path, headers); err != nil {
		return nil, err
	}
	r, err := http.ReadResponse(s.in, nil)
	if err != nil {
		return nil, err
	}
	if r.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", path, r.Status)
	}
	return r.Body, nil
}

// fetch gets a body of the given size.
func (s *session) fetch(size int64, headers string) error {
	body, err := s.get(fmt.Sprint(pathGive, size), headers)
	if err == nil {
		_, err = io.CopyN(io.Discard, body, size)
	}
	return err
}

// page is the size of the response to a small request.
const page = 1024

// fresh makes a small request on a new connection, and waits until the server has closed that.
func fresh(ctx context.Context, spec Spec) error {
	s, err := dial(ctx, spec)
	if err != nil {
		return err
	}
	defer s.close()
	if err := s.fetch(page, "Connection: close\r\n"); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, s.in)
	return err
}

// kept makes small requests on one connection, and counts them.
func kept(ctx context.Context, spec Spec, done *atomic.Int64) error {
	s, err := dial(ctx, spec)
	if err != nil {
		return err
	}
	defer s.close()
	for {
		if err := s.fetch(page, ""); err != nil {
			return err
		}
		done.Add(1)
	}
}

// timed returns the time from the start of a new connection to the last byte of a body of the given size.
func timed(ctx context.Context, spec Spec, size int64) (time.Duration, error) {
	begin := time.Now()
	s, err := dial(ctx, spec)
	if err != nil {
		return 0, err
	}
	defer s.close()
	err = s.fetch(size, "")
	return time.Since(begin), err
}

func firstByte(ctx context.Context, spec Spec) (Result, error) {
	var took []time.Duration
	for begin := time.Now(); len(took) == 0 || time.Since(begin) < spec.For; {
		d, err := timed(ctx, spec, 1)
		if err != nil {
			return Result{}, err
		}
		took = append(took, d)
	}
	slices.Sort(took)
	return Result{Value: took[len(took)/2].Seconds() * 1000}, nil
}
