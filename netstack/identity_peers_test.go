package netstack

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// This file has the clients and servers of TestIdentity. Each message is a line that names the service that it is
// meant for, its client, and when it was sent. Servers send it back, and both ends check it.

// namedClient is a socket that sends its name.
type namedClient struct {
	net.Conn
	name     string
	isStream bool
	answered atomic.Bool
}

func (c *namedClient) ask() {
	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = fmt.Fprintf(c, "%s@%d\n", c.name, time.Now().UnixNano()) // its backend may be gone
}

// senderOf returns the name in a message, and the message's age. Both are zero if the message is damaged.
func senderOf(message string) (name string, age time.Duration) {
	name, stamp, _ := strings.Cut(strings.TrimSpace(message), "@")
	sent, err := strconv.ParseInt(stamp, 10, 64)
	if err != nil {
		return "", 0
	}
	return name, time.Since(time.Unix(0, sent))
}

// witness runs clients and servers, and reports what reaches the wrong one.
type witness struct {
	t          *testing.T
	numbered   atomic.Int64
	violations atomic.Int64
	running    sync.WaitGroup

	mu      sync.Mutex
	ended   bool
	sockets []io.Closer
}

// keep closes a socket in end, or at once after it.
func (w *witness) keep(socket io.Closer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sockets = append(w.sockets, socket)
	if w.ended {
		_ = socket.Close()
	}
}

func (w *witness) end() {
	w.mu.Lock()
	w.ended = true
	sockets := w.sockets
	w.mu.Unlock()
	for _, socket := range sockets {
		_ = socket.Close()
	}
	w.running.Wait()
}

func (w *witness) violation(format string, args ...any) {
	const shown = 5
	if w.violations.Add(1) <= shown {
		w.t.Errorf(format, args...)
	}
}

// addClient names a socket, and checks all that it receives. The socket stays open, so no other client gets its port.
func (w *witness) addClient(socket net.Conn, network, service, route string) *namedClient {
	name := fmt.Sprintf("%s: %s client %d %s", service, network, w.numbered.Add(1), route)
	c := &namedClient{Conn: socket, name: name, isStream: network == "tcp"}
	w.keep(socket)
	w.running.Go(func() {
		lines := bufio.NewReaderSize(socket, 128)
		for {
			line, err := lines.ReadString('\n')
			if err == nil {
				w.checkAnswer(c, line)
			} else if c.isStream || !isICMPError(err) {
				return
			}
		}
	})
	return c
}

// isICMPError reports whether a UDP socket has received an ICMP error. Those of gVisor have only a text.
func isICMPError(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || strings.Contains(err.Error(), "refused")
}

func (w *witness) checkAnswer(c *namedClient, answer string) {
	asker, age := senderOf(answer)
	if asker == c.name {
		c.answered.Store(true)
		return
	}
	if !c.isStream && age >= answerTime {
		return // any NAT gives a port to somebody else in the end
	}
	w.violation("%q has received the answer for %q", c.name, answer)
}

func (w *witness) checkQuestion(service, question string) (asker string) {
	asker, _ = senderOf(question)
	if !strings.HasPrefix(asker, service+":") {
		w.violation("a server of %s has received %q", service, question)
	}
	return asker
}

// serveStreams echoes lines, of which each connection may carry only those of one client.
func (w *witness) serveStreams(service string, l net.Listener) {
	w.keep(l)
	echoLines := func(c net.Conn) {
		var first string
		for lines := bufio.NewReaderSize(c, 128); ; {
			line, err := lines.ReadString('\n')
			if err != nil {
				return
			}
			asker := w.checkQuestion(service, line)
			if first == "" {
				first = asker
			}
			if asker != first {
				w.violation("the connection of %q has carried %q", first, line)
			}
			_, _ = io.WriteString(c, line)
		}
	}
	w.running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			w.keep(c)
			w.running.Go(func() { echoLines(c) })
		}
	})
}

// serveDatagrams answers each question. It also repeats its earlier answers to the same source at the worst moment,
// which is when that source has just become another client's.
func (w *witness) serveDatagrams(service string, c net.PacketConn) {
	w.keep(c)
	w.running.Go(func() {
		questions := map[string]map[string]string{} // the latest of each client, by source
		buffer := make([]byte, 128)
		for {
			n, from, err := c.ReadFrom(buffer)
			if err != nil && isICMPError(err) {
				continue
			}
			if err != nil {
				return
			}
			source, question := from.String(), string(buffer[:n])
			if questions[source] == nil {
				questions[source] = map[string]string{}
			}
			asker := w.checkQuestion(service, question)
			questions[source][asker] = question
			for _, answer := range questions[source] {
				_, _ = c.WriteTo([]byte(answer), from)
			}
		}
	})
}
