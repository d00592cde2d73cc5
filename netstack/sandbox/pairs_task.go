package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// Ends are the task's side of a sandbox that holds socket pairs in place of devices (PairsArg). The caller owns the
// files.
type Ends struct {
	*Handover
	// Requests is for ServeTask. While it is open, no other task gets the ends.
	Requests *os.File
}

// TakeEnds gets the task's ends from a sandbox of pairs. It waits like RequestHandover.
func TakeEnds(ctx context.Context, dir string) (*Ends, error) {
	return whenReady(ctx, dir, func(ctx context.Context, dir string) (*Ends, error) {
		c, err := dial(ctx, dir)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		e := &Ends{}
		if e.Handover, err = receiveFiles(c, dir, wantEnds); err != nil {
			return nil, err
		}
		if e.Requests, err = c.File(); err != nil {
			return nil, errors.Join(err, e.Close())
		}
		return e, nil
	})
}

// TaskStack is the TCP/IP stack in a task's own kernel.
type TaskStack interface {
	// TCPSockets returns the sockets that listen or have a connection.
	TCPSockets() []TCPSocket
	// Dial connects to a server; network is "tcp" or "udp". A TCP connection has a method CloseWrite.
	Dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error)
}

// TCPSocket is a socket of a TaskStack.
type TCPSocket struct {
	Socket
	// State has Linux's numbers.
	State uint8
	// Watched is set if the stack has accepted the connection from a device, and knows the other fields.
	Watched bool
	// Unsent: the client has not received all data. Fresh: the task has not sent any.
	Unsent, Fresh bool
	// LastSent and LastReceived are the times since the last data, LastAck since the client's last segment.
	LastSent, LastReceived, LastAck time.Duration
}

// noTask is the stack of a sandbox whose task has not started, or has ended.
type noTask struct{}

func (noTask) TCPSockets() []TCPSocket { return nil }

func (noTask) Dial(context.Context, string, netip.AddrPort) (net.Conn, error) {
	return nil, unix.ECONNREFUSED
}

// ServeTask answers the requests that the sandbox passes on to the descriptor of Ends.Requests, until the sandbox ends.
// It uses only calls that gVisor's filter allows the sentry.
func ServeTask(requests int, s TaskStack) {
	buf, oob := make([]byte, maxRequest+1), make([]byte, unix.CmsgSpace(4*3))
	for await(requests, unix.POLLIN, -1) {
		n, oobn, _, _, err := unix.Recvmsg(requests, buf, oob, unix.MSG_DONTWAIT|unix.MSG_TRUNC)
		if errors.Is(err, unix.EAGAIN) {
			continue
		} else if err != nil || n == 0 {
			return
		}
		files := fdpass.ParseRights(oob[:oobn])
		q, err := parseRequest(buf[:min(n, len(buf))])
		go func() {
			if err == nil && len(files) > 0 {
				answerForTask(q, files, s)
			}
			fdpass.Close(files...)
		}()
	}
}

// answerForTask answers a request about the task's sockets. files[0] is the client's connection. For a connect request,
// both ends of a socket pair follow.
func answerForTask(q request, files []int, s TaskStack) {
	client, r := files[0], reply{Version: protocolVersion}
	switch q.Want {
	case wantSockets:
		sendSockets(client, func(yield func(Socket) bool) {
			for _, c := range s.TCPSockets() {
				if openStates&(1<<c.State) != 0 && !c.Local.Addr().IsLoopback() && !yield(c.Socket) {
					return
				}
			}
		})
		return
	case wantListeners:
		for _, c := range s.TCPSockets() {
			if c.State == stateListen {
				r.Listeners = addListener(r.Listeners, c.Local)
			}
		}
	case wantTraffic:
		r.Traffic = trafficOf(s.TCPSockets())
	case wantConnect:
		if err := relay(q, files, s); err != nil {
			refuse(client, q.connectFailure(err))
		}
		return
	default:
		r.Error = fmt.Sprintf("unknown request %q", q.Want)
	}
	send(client, r)
}

// openStates is the bit mask of the TCP states that Sockets lists: ESTABLISHED, FIN_WAIT1, FIN_WAIT2 and CLOSE_WAIT.
const openStates = 1<<1 | 1<<4 | 1<<5 | 1<<8

func trafficOf(all []TCPSocket) *Traffic {
	t := &Traffic{Silent: -1}
	listening := slices.DeleteFunc(slices.Clone(all), func(c TCPSocket) bool { return c.State != stateListen })
	for _, c := range all {
		if diagStates&(1<<c.State) == 0 {
			continue
		}
		ms := func(d time.Duration) uint32 { return uint32(min(d, 24*time.Hour).Milliseconds()) }
		s := diagSocket{
			state: c.State, local: c.Local, remote: c.Remote, timed: c.Watched, fresh: c.Fresh,
			lastSent: ms(c.LastSent), lastRecv: ms(c.LastReceived), lastAck: ms(c.LastAck),
		}
		// With Linux's coarse clock, equal times mean that the order is unknown. This stack's clock is precise, so keep
		// the order that rounding to milliseconds has lost.
		if s.lastSent == s.lastRecv && c.LastSent < c.LastReceived {
			s.lastRecv++
		} else if s.lastSent == s.lastRecv && c.LastSent > c.LastReceived {
			s.lastSent++
		}
		if c.Unsent {
			s.unsent = 1
		}
		t.count(s, slices.ContainsFunc(listening, func(l TCPSocket) bool { return l.Local.Port() == c.Local.Port() }))
	}
	return t
}

// dialInTask makes the connection of a connect request.
func dialInTask(q request, s TaskStack) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout*time.Second)
	defer cancel()

	network := "tcp"
	if q.UDP {
		network = "udp"
	}

	var first error
	for _, to := range q.destinations() {
		c, err := s.Dial(ctx, network, to)
		if err == nil {
			return c, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// relay makes the requested connection, gives the client one end of the pair, and copies between the connection and the
// other end until both are done.
func relay(q request, files []int, s TaskStack) error {
	task, err := dialInTask(q, s)
	if err != nil {
		return err
	}
	defer task.Close()
	if len(files) != 3 || !send(files[0], reply{Version: protocolVersion}, files[1]) {
		return errProtocol
	}
	own := files[2]
	client := os.NewFile(uintptr(own), "client")
	defer client.Close()
	unix.Close(files[1]) // or the client's end would stay open when the client has gone
	files[1], files[2] = -1, -1
	var copies sync.WaitGroup
	// The wrappers hide all other methods, because io.Copy would try splice(2), which the sentry may not call.
	copies.Go(func() {
		_, _ = io.Copy(task, struct{ io.Reader }{client})
		if stream, ok := task.(interface{ CloseWrite() error }); ok {
			_ = stream.CloseWrite()
		} else {
			_ = task.Close()
		}
	})
	if _, err := io.Copy(struct{ io.Writer }{client}, task); err != nil {
		_ = unix.Shutdown(own, unix.SHUT_RD)
	}
	_ = unix.Shutdown(own, unix.SHUT_WR)
	copies.Wait()
	return nil
}
