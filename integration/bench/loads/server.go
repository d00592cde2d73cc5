package loads

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// The first byte of a connection is its purpose. Any other than these begins an HTTP request.
const (
	opOne  = '1' // the server writes a byte and waits for the end
	opEcho = 'e' // the server returns what it receives
)

// The first byte of a datagram. Eight more bytes identify its trial.
const (
	opData  = 'd'
	opCount = 'c' // the server responds with the number of datagrams of that trial
)

// Server accepts all kinds of traffic at one port, TCP and UDP.
type Server struct {
	tcp *net.TCPListener
	udp *net.UDPConn
	// counters has the bytes that have arrived of each upload.
	counters sync.Map
	begin    time.Time
}

// Listen opens a server at a port of all addresses; 0 for any free port. Run must follow.
func Listen(port int) (*Server, error) {
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{Port: port})
	if err != nil {
		return nil, err
	}
	udp, err := net.ListenUDP("udp", &net.UDPAddr{Port: tcp.Addr().(*net.TCPAddr).Port})
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	if err := roomy(udp); err != nil {
		return nil, errors.Join(err, tcp.Close(), udp.Close())
	}
	return &Server{tcp: tcp, udp: udp, begin: time.Now()}, nil
}

// Port returns the server's port.
func (s *Server) Port() int { return s.tcp.Addr().(*net.TCPAddr).Port }

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() {
		s.tcp.Close()
		s.udp.Close()
	})
	defer stop()
	var run errgroup.Group
	run.Go(func() error { return s.accept() })
	run.Go(func() error { return count(s.udp) })
	if err := run.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// receiveBuffer is large enough for the moments in which the server's process waits for a processor.
const receiveBuffer = 8 << 20

// roomy gives a socket a large receive buffer, even beyond the limit for unprivileged accounts.
func roomy(c syscall.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var inner error
	err = raw.Control(func(fd uintptr) {
		inner = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, receiveBuffer)
		if errors.Is(inner, unix.EPERM) {
			inner = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBuffer)
		}
	})
	return errors.Join(err, os.NewSyscallError("setsockopt", inner))
}

func (s *Server) accept() error {
	for {
		c, err := s.tcp.AcceptTCP()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			s.serve(c)
		}()
	}
}

// serve handles a connection until it ends. The client reports errors.
func (s *Server) serve(c *net.TCPConn) {
	op := make([]byte, 1)
	if _, err := io.ReadFull(c, op); err != nil {
		return
	}
	switch op[0] {
	case opOne:
		if _, err := c.Write(op); err == nil {
			_, _ = c.Read(op)
		}
	case opEcho:
		// io.Copy would use splice, which needs a pipe for each connection.
		for b := make([]byte, 16); ; {
			n, err := c.Read(b)
			if err != nil {
				return
			}
			if _, err := c.Write(b[:n]); err != nil {
				return
			}
		}
	default:
		_ = s.serveHTTP(bufio.NewReader(io.MultiReader(bytes.NewReader(op), c)), c)
	}
}

// count counts the datagrams of the current trial.
func count(c *net.UDPConn) error {
	var trial, n uint64
	b := make([]byte, 2048)
	for {
		size, from, err := c.ReadFromUDPAddrPort(b)
		if err != nil {
			// The client's socket is closed: a response has caused an ICMP error.
			if errors.Is(err, syscall.ECONNREFUSED) {
				continue
			}
			return err
		}
		if size < 9 {
			continue
		}
		if id := binary.LittleEndian.Uint64(b[1:]); id != trial {
			trial, n = id, 0
		}
		switch b[0] {
		case opData:
			n++
		case opCount:
			if err := answer(c, from, trial, n); err != nil {
				return err
			}
		}
	}
}

func answer(c *net.UDPConn, to netip.AddrPort, trial, n uint64) error {
	b := make([]byte, 16)
	binary.LittleEndian.PutUint64(b, trial)
	binary.LittleEndian.PutUint64(b[8:], n)
	_, err := c.WriteToUDPAddrPort(b, to)
	if errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil // the client requests a lost response again
}
