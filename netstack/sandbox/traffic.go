package sandbox

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// answerTime is how long a task may take to begin its answer. After that, the client's last data does not count as a
// request any more.
const answerTime = 5 * time.Second

// Silence is how long a connection must be silent to count as idle.
const Silence = 250 * time.Millisecond

// streamPause is how long a task may pause in the middle of an answer: it may be a stream, or the machine may be busy.
const streamPause = time.Second

// Traffic describes a task's TCP connections from clients outside of the task, to ports on which it listens.
type Traffic struct {
	Connections int `json:"connections"`
	// Waiting counts connections whose client sent the last data, less than five seconds ago, and waits for an answer.
	// It also counts those on which the task has sent nothing yet: the request may be on its way, or have come in the
	// same tick of the kernel's clock as the handshake. And it counts silent connections on which both sides last sent
	// in the same tick, because a request may have followed an answer at once.
	Waiting int `json:"waiting"`
	// Answering counts connections on which the task is still sending (less than a second ago), long after the last
	// data of its client (Silence before that): a long answer, or a stream.
	Answering int `json:"answering"`
	// Silent is how long ago the last data was sent or received, in milliseconds; -1 without connections.
	Silent int64 `json:"silent"`
	// Unsent counts connections with data that the client has not received yet.
	Unsent int `json:"unsent"`
	// Leaving counts connections, in either direction, that the task has closed and the other side has not noticed yet.
	Leaving int `json:"leaving"`
}

// String describes the traffic in words, for errors.
func (t Traffic) String() string {
	return fmt.Sprintf("of %d connections %d wait for an answer, %d get one, %d have not received all of it",
		t.Connections, t.Waiting, t.Answering, t.Unsent)
}

// Fields of the kernel's structures (linux/inet_diag.h, linux/tcp.h).
const (
	diagRequestLen = unix.NLMSG_HDRLEN + 56
	diagMessageLen = 72
	diagInfo       = 2 // INET_DIAG_INFO
	infoLastSent   = 44
	infoLastRecv   = 52
	infoLastAck    = 56
	infoLen        = infoLastAck + 4
	infoDataOut    = 156 // segments with data
	infoLong       = infoDataOut + 4
	stateFinWait1  = 4
	stateLastAck   = 9
	stateListen    = 10
	stateClosing   = 11
	diagTimeout    = 2 // seconds
)

// diagStates are the requested states: all from ESTABLISHED on, except TIME_WAIT and CLOSE.
const diagStates = 1<<1 | 1<<4 | 1<<5 | 1<<8 | 1<<9 | 1<<11

// traffic reads the state of the namespace's TCP sockets from the kernel.
func traffic() (Traffic, error) {
	t := Traffic{Silent: -1}
	served := map[uint16]bool{}
	err := diagAll(1<<stateListen, func(s diagSocket) { served[s.local.Port()] = true })
	if err == nil {
		err = diagAll(diagStates, func(s diagSocket) { t.count(s, served[s.local.Port()]) })
	}
	return t, err
}

// count adds a connection to the totals. incoming says whether the task listens on its local port.
func (t *Traffic) count(s diagSocket, incoming bool) {
	if s.remote.Addr().IsLoopback() || !s.remote.Addr().IsValid() || s.nodeEnd {
		return
	}
	if s.state == stateFinWait1 || s.state == stateLastAck || s.state == stateClosing {
		t.Leaving++
	}
	if !incoming || !s.timed {
		return
	}
	t.Connections++
	if s.unsent > 0 {
		t.Unsent++
	}
	if s.awaitsAnswer() {
		t.Waiting++
	}
	if s.isAnswering() {
		t.Answering++
	}
	if last := int64(min(s.lastRecv, s.lastSent)); t.Silent < 0 || last < t.Silent {
		t.Silent = last
	}
}

// diagSocket is one socket in the kernel's answer.
type diagSocket struct {
	state         uint8
	local, remote netip.AddrPort
	unsent        uint32 // bytes that are not acknowledged
	// lastSent and lastRecv are the milliseconds since the last data, at most since the connection began.
	lastSent, lastRecv uint32
	lastAck            uint32 // the same for the client's last segment, with or without data
	timed              bool   // lastSent and lastRecv are known
	fresh              bool   // the task has sent no data yet
	nodeEnd            bool   // it is the node's end of a connection to the task
}

// awaitsAnswer reports whether the connection counts for Traffic.Waiting.
func (s diagSocket) awaitsAnswer() bool {
	if s.lastRecv >= uint32(answerTime.Milliseconds()) {
		return false
	}
	clientSentLast := s.lastRecv < s.lastSent
	// An acknowledgement that came after the client's last data shows that the task has answered.
	unordered := s.lastRecv == s.lastSent && s.lastAck >= s.lastRecv && s.lastRecv >= uint32(Silence.Milliseconds())
	return clientSentLast || s.fresh || unordered
}

// isAnswering reports whether the connection counts for Traffic.Answering.
func (s diagSocket) isAnswering() bool {
	stillSending := s.lastSent < uint32(streamPause.Milliseconds())
	return stillSending && s.lastRecv >= s.lastSent+uint32(Silence.Milliseconds())
}

// diagAll lists the namespace's TCP sockets in some states.
func diagAll(states uint32, each func(diagSocket)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_INET_DIAG)
	if err != nil {
		return fmt.Errorf("open socket diagnosis: %w", err)
	}
	defer unix.Close(fd)
	timeout := unix.Timeval{Sec: diagTimeout}
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout); err != nil {
		return err
	}
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		if err := diag(fd, family, states, each); err != nil {
			return fmt.Errorf("list sockets: %w", err)
		}
	}
	return nil
}

// diag lists the sockets of one address family (sock_diag(7)).
func diag(fd int, family uint8, states uint32, each func(diagSocket)) error {
	req := make([]byte, diagRequestLen)
	binary.NativeEndian.PutUint32(req, diagRequestLen)
	binary.NativeEndian.PutUint16(req[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(req[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	b := req[unix.NLMSG_HDRLEN:]
	b[0], b[1], b[2] = family, unix.IPPROTO_TCP, 1<<(diagInfo-1)
	binary.NativeEndian.PutUint32(b[4:], states)
	if err := unix.Sendto(fd, req, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	buf := make([]byte, 32<<10)
	for {
		n, err := ignoreEINTR(func() (int, error) { return unix.Read(fd, buf) })
		if err != nil {
			return err
		}
		if done, err := parseDiag(buf[:n], each); done || err != nil {
			return err
		}
	}
}

var errDiag = errors.New("the kernel's answer is incomplete")

// parseDiag parses one datagram of an answer, and reports whether it was the last one.
func parseDiag(data []byte, each func(diagSocket)) (done bool, err error) {
	for len(data) >= unix.NLMSG_HDRLEN {
		size := int(binary.NativeEndian.Uint32(data))
		if size < unix.NLMSG_HDRLEN || size > len(data) {
			return true, errDiag
		}
		body := data[unix.NLMSG_HDRLEN:size]
		switch binary.NativeEndian.Uint16(data[4:]) {
		case unix.NLMSG_DONE:
			return true, nil
		case unix.NLMSG_ERROR:
			if len(body) < 4 {
				return true, errDiag
			}
			return true, unix.Errno(-int32(binary.NativeEndian.Uint32(body)))
		case unix.SOCK_DIAG_BY_FAMILY:
			s, ok := parseDiagSocket(body)
			if !ok {
				return true, errDiag
			}
			each(s)
		}
		data = data[min((size+3)&^3, len(data)):]
	}
	return false, nil
}

func parseDiagSocket(b []byte) (s diagSocket, ok bool) {
	if len(b) < diagMessageLen {
		return s, false
	}
	width := 4
	if b[0] == unix.AF_INET6 {
		width = 16
	}
	s.state = b[1]
	local, _ := netip.AddrFromSlice(b[8 : 8+width])
	remote, _ := netip.AddrFromSlice(b[24 : 24+width])
	s.local = netip.AddrPortFrom(local.Unmap(), binary.BigEndian.Uint16(b[4:]))
	s.remote = netip.AddrPortFrom(remote.Unmap(), binary.BigEndian.Uint16(b[6:]))
	s.nodeEnd = binary.NativeEndian.Uint32(b[40:]) == tasksocket.Loopback
	s.unsent = binary.NativeEndian.Uint32(b[60:])
	for b = b[diagMessageLen:]; len(b) >= 4; {
		size := int(binary.NativeEndian.Uint16(b))
		if size < 4 || size > len(b) {
			return s, false
		}
		if binary.NativeEndian.Uint16(b[2:]) == diagInfo && size >= 4+infoLen {
			s.lastSent = binary.NativeEndian.Uint32(b[4+infoLastSent:])
			s.lastRecv = binary.NativeEndian.Uint32(b[4+infoLastRecv:])
			s.lastAck = binary.NativeEndian.Uint32(b[4+infoLastAck:])
			s.timed = true
			if info := b[4:size]; len(info) >= infoLong {
				s.fresh = binary.NativeEndian.Uint32(info[infoDataOut:]) == 0
			}
		}
		b = b[min((size+3)&^3, len(b)):]
	}
	return s, true
}
