package rpc

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// Stream carries JSON messages in both directions over one HTTP/2 request. One goroutine may send while another one
// receives.
type Stream struct {
	in       io.Reader
	out      io.Writer
	maxIn    int
	maxOut   int
	flush    func() error
	deadline func(time.Time) error // nil: none
	close    func()
	lastRead atomic.Int64 // nanoseconds since epoch

	mu     sync.Mutex // orders deadlines and Close
	closed bool
}

// epoch has a reading of the monotonic clock, so that setting the machine's clock does not move LastRead.
var epoch = time.Now()

// sendTimeout limits how long the receiver may block a message; then the stream ends.
const sendTimeout = 30 * time.Second

// AcceptStream answers a request with 200, and returns the manager's side of a stream. Before the handler returns, it
// must Close the stream and wait for its own calls to return.
func AcceptStream(w http.ResponseWriter, r *http.Request) (*Stream, error) {
	rc := http.NewResponseController(w)
	if err := rc.EnableFullDuplex(); err != nil {
		return nil, fmt.Errorf("accept stream: %w", err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.WriteHeader(http.StatusOK)
	if err := rc.Flush(); err != nil {
		return nil, fmt.Errorf("accept stream: %w", err)
	}
	s := &Stream{
		in: r.Body, out: w, maxIn: MaxUp, maxOut: MaxDown, flush: rc.Flush, deadline: rc.SetWriteDeadline,
		close: func() {
			_ = rc.SetReadDeadline(time.Unix(1, 0))
			_ = rc.SetWriteDeadline(time.Unix(1, 0))
		},
	}
	s.lastRead.Store(int64(time.Since(epoch)))
	return s, nil
}

// Send sends v as one message; nil is an empty message.
func (s *Stream) Send(v any) error {
	if v == nil {
		return s.SendRaw(nil)
	}
	message, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode message: %w", err)
	}
	return s.SendRaw(message)
}

// SendRaw sends encoded messages together.
func (s *Stream) SendRaw(messages ...[]byte) error {
	for _, m := range messages {
		if err := checkSize(m, s.maxOut); err != nil {
			return err
		}
	}
	if err := s.setDeadline(time.Now().Add(sendTimeout)); err != nil {
		return fmt.Errorf("send message: %w", err)
	}
	defer func() { _ = s.setDeadline(time.Time{}) }()
	if err := s.write(messages); err != nil {
		return fmt.Errorf("send message: %w", err)
	}
	if err := s.flush(); err != nil {
		return fmt.Errorf("send message: %w", err)
	}
	return nil
}

// shortMessage is the size up to which messages are joined for sending, and read into a buffer of their claimed length.
const shortMessage = 64 << 10

// write joins messages and their lengths, because each write to s.out may cost an HTTP/2 frame and a system call.
func (s *Stream) write(messages [][]byte) error {
	size := 0
	for _, m := range messages {
		size += headerLen + len(m)
	}
	w := bufio.NewWriterSize(s.out, min(size, shortMessage))
	for _, m := range messages {
		_, _ = w.Write(binary.BigEndian.AppendUint32(w.AvailableBuffer(), uint32(len(m)))) // Flush returns any error
		_, _ = w.Write(m)
	}
	return w.Flush()
}

// ReceiveRaw returns the next message, encoded; it may be empty. io.EOF means that the stream ended in order.
func (s *Stream) ReceiveRaw() ([]byte, error) { return ReadFrame(s, s.maxIn) }

// Receive reads the next message into v. An empty message does not change v. io.EOF means that the stream ended in
// order.
func (s *Stream) Receive(v any) error {
	message, err := s.ReceiveRaw()
	if err != nil || len(message) == 0 {
		return err
	}
	if err := jsonbody.Unmarshal(message, v); err != nil {
		return fmt.Errorf("decode message: %w", err)
	}
	return nil
}

// Read implements io.Reader for Receive. It records the time, so that a large message on a slow line counts as a sign
// of life.
func (s *Stream) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	if n > 0 {
		s.lastRead.Store(int64(time.Since(epoch)))
	}
	return n, err
}

// LastRead returns when the last byte arrived; before the first one, when the stream was opened. Safe for concurrent
// use.
func (s *Stream) LastRead() time.Time { return epoch.Add(time.Duration(s.lastRead.Load())) }

// Close ends the stream at once; pending calls return. It may be called concurrently and more than once.
func (s *Stream) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.closed = true
		s.close()
	}
}

// setDeadline limits the next write. It does nothing after Close, which has set the last deadline.
func (s *Stream) setDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	if s.deadline == nil {
		return nil
	}
	return s.deadline(t)
}

// The largest messages on a stream, in bytes, without the length prefix.
const (
	MaxUp   = 1 << 20  // from a node to a manager
	MaxDown = 16 << 20 // from a manager to a node
)

// ErrMessageSize: a message is larger than the receiver allows.
var ErrMessageSize = errors.New("message is too large")

const headerLen = 4

func checkSize(message []byte, limit int) error {
	if len(message) > limit {
		return fmt.Errorf("send %d bytes: %w (at most %d)", len(message), ErrMessageSize, limit)
	}
	return nil
}

// ReadFrame reads one message of at most limit bytes. It allocates memory for what arrives, not for what the length
// claims. io.EOF means that the stream ended between two messages.
func ReadFrame(r io.Reader, limit int) ([]byte, error) {
	var header [headerLen]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(header[:]))
	if n > int64(limit) {
		return nil, fmt.Errorf("receive %d bytes: %w (at most %d)", n, ErrMessageSize, limit)
	}
	if n == 0 {
		return nil, nil
	}
	var buf bytes.Buffer
	buf.Grow(int(min(n, shortMessage)) + bytes.MinRead) // without room to spare, it grows again to find the end
	if _, err := io.CopyN(&buf, r, n); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return buf.Bytes(), nil
}
