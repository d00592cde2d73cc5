package site

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

// tunnel connects the client with a task that has switched to another protocol, until that ends. It returns an error
// only before the client has got anything.
func (e *exchange) tunnel(resp *http.Response, wanted string) error {
	task, ok := resp.Body.(net.Conn)
	if got := upgradeOf(resp.Header); !ok || wanted == "" || !strings.EqualFold(got, wanted) {
		return fmt.Errorf("the task has switched to the protocol %.32q, and the client wants %.32q", got, wanted)
	}
	if e.bodyUnread() { // its reader still uses the client's connection
		return errors.New("the task has switched protocols before the end of the request's body")
	}
	client, buffered, err := http.NewResponseController(e.ResponseWriter).Hijack()
	if err != nil {
		return err
	}
	defer client.Close()
	e.count(resp.StatusCode)
	e.setResponseHeaders(resp.Header)
	if switchProtocols(buffered, resp.Header, task) != nil {
		tcpconn.Abort(client)
		tcpconn.Abort(task)
		return nil
	}
	e.becomeTunnel()
	defer e.server.cfg.RelayKeepalives(task, client)()
	join(e.in.Context(), e.server.cfg.Budget, client, task, e.server.limits.idle)
	return nil
}

// switchProtocols sends the client the task's answer, and the task what the client has sent ahead.
func switchProtocols(client *bufio.ReadWriter, header http.Header, task io.Writer) error {
	fmt.Fprint(client, "HTTP/1.1 101 Switching Protocols\r\n")
	_ = header.Write(client) // Flush has the error
	fmt.Fprint(client, "\r\n")
	if err := client.Flush(); err != nil {
		return err
	}
	if early, _ := client.Peek(client.Reader.Buffered()); len(early) > 0 {
		_, _ = task.Write(early) // the reader learns of a failure, after what the task has sent
	}
	return nil
}

// tunnelEnd is the client's or the task's end of a tunnel.
type tunnelEnd struct {
	conn net.Conn
	out  io.Writer // writes to conn

	mu      sync.Mutex
	broken  bool // a write has failed
	drained bool // all that it has sent was passed on
}

// join copies between a client and a task until both have ended. The end of one direction becomes a half-close. If one
// side breaks, the other is reset once it has what came before. The end of ctx resets both.
func join(ctx context.Context, memory *budget.Account, clientConn, taskConn net.Conn, silence time.Duration) {
	abort := func() {
		tcpconn.Abort(clientConn)
		tcpconn.Abort(taskConn)
	}
	defer context.AfterFunc(ctx, abort)()
	toClient := &halfOpen{Writer: clientConn, limit: silence}
	defer toClient.stop()
	client, task := &tunnelEnd{conn: clientConn, out: toClient}, &tunnelEnd{conn: taskConn, out: taskConn}
	var sending sync.WaitGroup
	sending.Go(func() {
		client.copyTo(task, memory)
		toClient.watch(abort)
	})
	task.copyTo(client, memory)
	sending.Wait()
}

// copyTo passes on what an end sends, and then how it has ended.
func (from *tunnelEnd) copyTo(to *tunnelEnd, memory *budget.Account) {
	buffer := tunnelBuffer{from: from.conn, memory: memory}
	defer buffer.release()
	for {
		data, err := buffer.read()
		if len(data) > 0 && !to.write(data, from.conn) {
			tcpconn.Reset(from.conn)
			return
		}
		if err == nil {
			continue
		}
		if broken := from.finish(); broken || err != io.EOF {
			tcpconn.Reset(to.conn)
			tcpconn.Abort(from.conn)
		} else {
			_ = closeWrite(to.conn) // if that fails, so does the next read of the other direction
		}
		return
	}
}

// write sends data to an end. If that is broken, it discards the data, because a client may not read its answer before
// it has written its whole request. The sender then has a limited time to take that answer. write returns false if
// none is left to wait for.
func (e *tunnelEnd) write(data []byte, sender net.Conn) bool {
	_, err := e.out.Write(data)
	if err == nil {
		return true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.broken {
		_ = sender.SetWriteDeadline(time.Now().Add(tcpconn.Patience))
	}
	e.broken = true
	return !e.drained
}

// finish records that an end has nothing more to send, and reports whether it is broken.
func (e *tunnelEnd) finish() (broken bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.drained = true
	return e.broken
}

// halfOpen writes to the client of a tunnel. A client that has closed its sending side looks the same as a client that
// is gone. From then on the task may be silent only for limit, or a task that ignores the end would keep the tunnel
// open forever.
type halfOpen struct {
	io.Writer
	limit time.Duration

	mu      sync.Mutex
	timer   *time.Timer // nil until the client has closed its half
	stopped bool
}

// watch calls end once nothing has been written for the limit.
func (h *halfOpen) watch(end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.stopped {
		h.timer = time.AfterFunc(h.limit, end)
	}
}

// Write implements io.Writer.
func (h *halfOpen) Write(p []byte) (int, error) {
	h.mu.Lock()
	if h.timer != nil {
		h.timer.Reset(h.limit)
	}
	h.mu.Unlock()
	return h.Writer.Write(p)
}

func (h *halfOpen) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	if h.timer != nil {
		h.timer.Stop()
	}
}
