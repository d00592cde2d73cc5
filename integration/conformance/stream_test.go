package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// A stream is one end of a TCP connection. It has no keepalives until a case asks for them.
type stream struct {
	*net.TCPConn
	tr *trial
}

// streamCase is a case that can run in both directions. It is named after what the end a does.
type streamCase func(tr *trial, a, b stream) outcome

func fromTask(run streamCase) func(*trial) outcome {
	return func(tr *trial) outcome {
		task, peer := tr.taskAndPeer()
		return run(tr, task, peer)
	}
}

func fromPeer(run streamCase) func(*trial) outcome {
	return func(tr *trial) outcome {
		task, peer := tr.taskAndPeer()
		return run(tr, peer, task)
	}
}

func (tr *trial) taskAndPeer() (task, peer stream) {
	client, server := tr.connect(webSocket)
	if tr.path.outbound {
		return client, server
	}
	return server, client
}

// A greeting is the start of a connection. Only sites need it, but it is the same on all paths.
type greeting struct{ protocol, headers, status string }

var (
	webSocket = greeting{"HTTP/1.1", "Connection: Upgrade\r\nUpgrade: websocket\r\n", "101 Switching Protocols"}
	// The response to this request has no length, so only the end of the connection ends it.
	http10 = greeting{"HTTP/1.0", "", "200 OK"}
)

// listen opens the server's socket. The caller closes it.
func (tr *trial) listen() (listener *net.TCPListener) {
	tr.t.Helper()
	tr.must(tr.server.do(func() error {
		config := net.ListenConfig{KeepAlive: -1}
		config.SetMultipathTCP(false)
		l, err := config.Listen(context.Background(), "tcp4", fmt.Sprint(":", tr.port))
		listener, _ = l.(*net.TCPListener)
		return err
	}))
	return listener
}

// dial opens a client's socket, which is closed when the test ends.
func (tr *trial) dial() (client stream, err error) {
	to := tr.destination()
	if tr.path.site {
		to = net.JoinHostPort(tr.to.String(), lab.HTTPPort)
	}
	err = tr.client.do(func() error {
		c, err := (&net.Dialer{KeepAlive: -1, Timeout: *longWait}).Dial("tcp", to)
		if err == nil {
			client = tr.adopt(c)
		}
		return err
	})
	return client, err
}

func (tr *trial) adopt(c net.Conn) stream {
	tr.t.Cleanup(func() {
		_ = c.(*net.TCPConn).SetLinger(0) // or a connection with a dead peer would outlive the test
		_ = c.Close()
	})
	_ = c.SetDeadline(time.Now().Add(*longWait))
	return stream{c.(*net.TCPConn), tr}
}

// connect returns both ends of a new connection that has nothing in flight. It tries again if the path is not ready, or
// if a node gives up because the machine is busy.
func (tr *trial) connect(g greeting) (client, server stream) {
	tr.t.Helper()
	var greeted sync.Map // the server's ends, by the path of their request
	stop := tr.serve(tr.listen(), func(s stream) {
		head, err := s.readHead()
		if words := strings.Fields(head); err == nil && len(words) > 1 {
			greeted.Store(words[1], s)
			fmt.Fprintf(s, "%s %s\r\n%sContent-Location: %s\r\n\r\n", g.protocol, g.status, g.headers, words[1])
		}
	})
	defer stop()
	attempt := 0
	lab.Eventually(tr.t, *longWait, "a connection on the path "+tr.path.name, func() (err error) {
		attempt++
		target := fmt.Sprintf("/%d/%d", tr.port, attempt)
		if client, err = tr.dial(); err != nil {
			return err
		}
		if err := client.greet(g, target); err != nil {
			return errors.Join(err, client.Close())
		}
		found, _ := greeted.Load(target)
		server = found.(stream)
		return nil
	})
	client.awaitAcknowledgement()
	server.awaitAcknowledgement()
	return client, server
}

// serve calls handle for each connection, in a goroutine. stop closes the listener. The connections stay open until the
// test ends, which must end handle.
func (tr *trial) serve(listener *net.TCPListener, handle func(stream)) (stop func()) {
	var accepting, handling sync.WaitGroup
	tr.t.Cleanup(handling.Wait)
	accepting.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			s := tr.adopt(c)
			handling.Go(func() { handle(s) })
		}
	})
	return func() {
		_ = listener.Close()
		accepting.Wait()
	}
}

// greet sends a request, and checks that the response belongs to it.
func (s stream) greet(g greeting, target string) error {
	_, err := fmt.Fprintf(s, "GET %s %s\r\nHost: %s\r\n%s\r\n", target, g.protocol, addrOf(entryNode), g.headers)
	if err != nil {
		return err
	}
	head, err := s.readHead()
	if err != nil {
		return err
	}
	if !strings.Contains(head, g.status) {
		return fmt.Errorf("the response is %q", head)
	}
	if !strings.Contains(head, "Content-Location: "+target+"\r\n") {
		s.tr.t.Fatalf("forbidden: %q: the request for %s got %q", wrongSocket, target, head)
	}
	return nil
}

// readHead reads the head of an HTTP message, and nothing beyond it.
func (s stream) readHead() (string, error) {
	var head []byte
	for !bytes.HasSuffix(head, []byte("\r\n\r\n")) {
		var next [1]byte
		if _, err := s.Read(next[:]); err != nil {
			return "", err
		}
		head = append(head, next[0])
	}
	return string(head), nil
}

func (s stream) t() *testing.T { return s.tr.t }

func (s stream) send(text string) {
	s.t().Helper()
	_ = s.SetWriteDeadline(time.Now().Add(*longWait))
	_, err := io.WriteString(s, text)
	s.tr.must(err)
}

// expect reads a text that the other end has sent.
func (s stream) expect(text string) {
	s.t().Helper()
	_ = s.SetReadDeadline(time.Now().Add(*longWait))
	got := make([]byte, len(text))
	_, err := io.ReadFull(s, got)
	s.tr.must(err)
	if string(got) != text {
		s.t().Fatalf("forbidden: %q: got %q, want %q", damaged, got, text)
	}
}

// readRest reads until the connection ends or the time is over. The error is nil after a clean end.
func (s stream) readRest(limit time.Duration) (string, error) {
	_ = s.SetReadDeadline(time.Now().Add(limit))
	rest, err := io.ReadAll(s)
	return string(rest), err
}

// abort closes the socket with a reset.
func (s stream) abort() {
	s.t().Helper()
	s.tr.must(errors.Join(s.SetLinger(0), s.Close()))
}

func (s stream) info() *unix.TCPInfo { return s.tr.tcpInfo(s) }

// tcpInfo returns the state of a socket. For a listener, Unacked is the number of clients in its backlog.
func (tr *trial) tcpInfo(socket syscall.Conn) (info *unix.TCPInfo) {
	tr.control(socket, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	return info
}

// hasEnded reports whether the kernel is done with the connection, for whatever reason.
func (s stream) hasEnded() bool { return s.info().State == unix.BPF_TCP_CLOSE }

// queued returns the bytes in a queue: unix.SIOCINQ for the unread ones, or unix.SIOCOUTQ for the unacknowledged ones.
func (s stream) queued(queue uint) (n int) {
	s.tr.control(s, func(fd int) error {
		count, err := unix.IoctlGetUint32(fd, queue)
		n = int(count)
		return err
	})
	return n
}

func (s stream) isAcknowledged() bool { return s.queued(unix.SIOCOUTQ) == 0 }

// awaitAcknowledgement waits until all that was sent is acknowledged, or the connection has ended.
func (s stream) awaitAcknowledgement() {
	s.t().Helper()
	s.tr.await("an acknowledgement", func() bool { return s.isAcknowledged() || s.hasEnded() })
}
