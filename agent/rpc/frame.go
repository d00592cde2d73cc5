package rpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The largest messages on a stream, in bytes, without the length prefix.
const (
	MaxUp   = 1 << 20  // from a node to a manager
	MaxDown = 16 << 20 // from a manager to a node
)

// ErrMessageSize: a message is larger than the receiver allows.
var ErrMessageSize = errors.New("message is too large")

const headerLen = 4

// AppendFrame appends the length of a message in four bytes (big endian), and the message, to buf.
//
// Deprecated: Stream.SendRaw writes frames without copying them.
func AppendFrame(buf, message []byte, limit int) ([]byte, error) {
	if err := checkSize(message, limit); err != nil {
		return buf, err
	}
	buf = binary.BigEndian.AppendUint32(buf, uint32(len(message)))
	return append(buf, message...), nil
}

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
	buf.Grow(int(min(n, 64<<10)))
	if _, err := io.CopyN(&buf, r, n); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return buf.Bytes(), nil
}
