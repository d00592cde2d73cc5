package site

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
)

// TestBalancing: the requests of one connection go to all serving tasks in turn, each over one connection.
func TestBalancing(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80")
	for _, id := range []string{"a", "b", "c", "starts"} {
		n.task("s", id, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, id+r.RemoteAddr) })
	}
	n.set("starts", state.EndpointUp)
	spread := func(tasks, each int) {
		t.Helper()
		got := map[string]int{}
		for range tasks * each {
			got[n.do("GET", "https://a.test/", nil)[:5]]++
		}
		for answer, count := range got {
			if len(got) != tasks || count != each {
				t.Fatalf("%q has %d of %v", answer, count, got)
			}
		}
	}
	open := func(id string) (count int) {
		for _, task := range n.routes.Load().tasks {
			if task.id == id {
				task.mu.Lock()
				count = len(task.conns)
				task.mu.Unlock()
			}
		}
		return count
	}
	spread(3, 10)
	if open("a") == 0 || open("a") > 5 {
		t.Errorf("ten requests have left %d connections", open("a"))
	}
	n.set("a", state.EndpointDraining)
	spread(2, 10)
	polltest.Within(t, patience, "the draining task has no connections", func() bool { return open("a") == 0 })
}

func TestRetries(t *testing.T) {
	t.Parallel()
	t.Run("a request that no task has got goes to the next, with its body", func(t *testing.T) {
		n := newNode(t)
		n.sites("s", "a.test:80")
		n.task("s", "refuses", nil)
		n.task("s", "works", says("works"))
		for range 4 {
			if got := n.do("POST", "https://a.test/", strings.NewReader("body")); got != "200 works / body" {
				t.Error(got)
			}
		}
	})
	for method, want := range map[string]int32{"GET": 1 + maxResends, "POST": 1, "DELETE": 1} {
		t.Run("tasks that get "+method+" and do not answer", func(t *testing.T) {
			n := newNode(t)
			n.sites("s", "a.test:80")
			var got atomic.Int32
			for id := range strings.FieldsSeq("a b c d e") {
				n.task("s", id, func(http.ResponseWriter, *http.Request) { got.Add(1); panic(http.ErrAbortHandler) })
			}
			if answer := n.do(method, "https://a.test/", nil); answer != "502 502 Bad Gateway" || got.Load() != want {
				t.Errorf("%q after %d tasks, want %d", answer, got.Load(), want)
			}
		})
	}
	t.Run("tasks that die of a GET on a kept connection", func(t *testing.T) {
		n := newNode(t)
		n.sites("s", "a.test:80")
		var died atomic.Int32
		ids := strings.Fields("a b c d e")
		for i, id := range ids {
			die := sync.OnceFunc(func() {
				n.mu.Lock()
				defer n.mu.Unlock()
				n.tasks[netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + i)})] = ""
				died.Add(1)
			})
			n.task("s", id, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/crash" {
					die()
					panic(http.ErrAbortHandler)
				}
				io.WriteString(w, "alive")
			})
		}
		for range ids {
			n.want("200 alive", "https://a.test/")
		}
		n.want("502 502 Bad Gateway", "https://a.test/crash")
		if got := died.Load(); got != 1+maxResends {
			t.Errorf("%d tasks have died", got)
		}
	})
	t.Run("a request waits no longer for a task that is gone", func(t *testing.T) {
		n := newNode(t)
		n.sites("s", "a.test:80")
		has, answer := make(chan struct{}), make(chan string)
		n.task("s", "dead", func(_ http.ResponseWriter, r *http.Request) { close(has); <-r.Context().Done() })
		go func() { answer <- n.do("GET", "https://a.test/", nil) }()
		<-has
		n.task("s", "next", says("next"))
		n.set("dead", "")
		if got := <-answer; got != "200 next /" {
			t.Error(got)
		}
	})
}

// TestRetire: a retired Server answers the next request of each connection, and then has none.
func TestRetire(t *testing.T) {
	t.Parallel()
	for _, h2 := range []bool{false, true} {
		t.Run(fmt.Sprint("h2=", h2), func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			n.client = n.newClient(h2)
			n.sites("s", "a.test:80 plain.test:80,http")
			n.task("s", "t", says("s"))
			n.want("200 s /", "http://plain.test/") // it stays idle
			var clients sync.WaitGroup
			clients.Go(func() {
				for range 20 {
					if got := n.do("POST", "https://a.test/", strings.NewReader("x")); got != "200 s / x" {
						t.Error(got)
					}
				}
			})
			n.Retire()
			clients.Wait()
			polltest.Within(t, patience, "no connections", func() bool { return n.Connections() == 0 })
		})
	}
}

// A slow client may send something after the Server has closed its connection, and before it has read the response.
func TestResponseOutlivesClose(t *testing.T) {
	n, body := newNode(t), strings.Repeat("x", 4<<10)
	n.sites("s", "a.test:80,http")
	n.task("s", "t", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) })
	closed := make(chan struct{}, 1)
	addr := n.listen(func(c net.Conn) { n.AcceptHTTP(notingClose{c.(*net.TCPConn), closed}) })
	slow := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error { // most of the body stays in the Server
		return raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 1)
		})
	}}
	c, err := slow.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	n.Retire()
	io.WriteString(c, get)
	select {
	case <-closed:
	case <-time.After(patience):
		t.Fatal("the connection stays open")
	}
	io.WriteString(c, get)
	if got := untilClosed(t, c); strings.Count(got, "x") < len(body) || strings.Count(got, "200 OK") != 1 {
		t.Errorf("the client gets %d bytes, want one response with %d", len(got), len(body))
	}
	c.Close()
	polltest.Within(t, patience, "no connections", func() bool { return n.Connections() == 0 })
}

// notingClose reports when its sending side ends.
type notingClose struct {
	*net.TCPConn
	closed chan struct{}
}

func (c notingClose) Close() error      { return c.note(c.TCPConn.Close()) }
func (c notingClose) CloseWrite() error { return c.note(c.TCPConn.CloseWrite()) }

func (c notingClose) note(err error) error {
	wakeup.Send(c.closed)
	return err
}

// TestIdleConnectionsOfActiveClient: a client whose connection was closed takes its next one, which must still be open.
func TestIdleConnectionsOfActiveClient(t *testing.T) {
	n := newNode(t)
	old := n.raw(1, get)
	status(old)
	settled := func() bool { return n.handlers.Load() == 0 }
	polltest.Within(t, patience, "the first request has ended", settled)
	since := time.Now()
	status(n.raw(1, get))
	polltest.Within(t, patience, "the second request has ended", settled)
	n.clients.closeIdle(since)
	io.WriteString(old, get)
	if got := status(old); got != http.StatusNotFound {
		t.Errorf("the older connection gets %d", got)
	}
}
