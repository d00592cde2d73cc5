package rpc

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
)

// An idle leader sends the same heartbeat again and again, and gets the same answer. With ProtoRaft, each write
// is a frame, and both ends remember the last short frames:
//
//	0 to 3               repeats the remembered frame with that index; the newest is 0
//	4, length, content   is a new frame; the length has four bytes (big endian)

const (
	keptFrames = 4
	newFrame   = keptFrames
	// maxKeptFrame is the length of the longest frame that is remembered.
	maxKeptFrame = 512
	// firstChunk is how much of a frame is copied behind its length, so that the two share a packet.
	firstChunk = 8 << 10
)

// repeatConn sends a repeated write as one byte. One goroutine may read while another one writes. After an error the
// connection must be closed.
type repeatConn struct {
	net.Conn
	sent, received recentFrames

	pending []byte // the rest of a remembered frame
	unread  int64  // the rest of a longer frame, which is still in Conn
}

// recentFrames are the last short frames in one direction, the most recently used first.
type recentFrames [][]byte

// add remembers a new frame, and forgets the oldest if need be.
func (r *recentFrames) add(frame []byte) {
	*r = slices.Insert((*r)[:min(len(*r), keptFrames-1)], 0, frame)
}

// use returns the frame at index i, and makes it the newest.
func (r recentFrames) use(i int) []byte {
	frame := r[i]
	copy(r[1:], r[:i])
	r[0] = frame
	return frame
}

// Write implements net.Conn.
func (c *repeatConn) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if i := slices.IndexFunc(c.sent, func(frame []byte) bool { return bytes.Equal(frame, p) }); i >= 0 {
		c.sent.use(i)
		if _, err := c.Conn.Write([]byte{byte(i)}); err != nil {
			return 0, err
		}
		return len(p), nil
	}
	if len(p) <= maxKeptFrame {
		c.sent.add(bytes.Clone(p))
	}
	first := min(len(p), firstChunk)
	head := binary.BigEndian.AppendUint32([]byte{newFrame}, uint32(len(p)))
	if _, err := c.Conn.Write(append(head, p[:first]...)); err != nil {
		return 0, err
	}
	if first == len(p) {
		return first, nil
	}
	n, err := c.Conn.Write(p[first:])
	return first + n, err
}

// Read implements net.Conn.
func (c *repeatConn) Read(p []byte) (int, error) {
	for len(c.pending) == 0 && c.unread == 0 {
		if err := c.nextFrame(); err != nil {
			return 0, err
		}
	}
	if len(c.pending) > 0 {
		n := copy(p, c.pending)
		c.pending = c.pending[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p[:min(int64(len(p)), c.unread)])
	c.unread -= int64(n)
	return n, err
}

// nextFrame reads the beginning of a frame, or all of a short one.
func (c *repeatConn) nextFrame() error {
	var head [5]byte
	if _, err := io.ReadFull(c.Conn, head[:1]); err != nil {
		return err
	}
	kind := int(head[0])
	if kind < len(c.received) {
		c.pending = c.received.use(kind)
		return nil
	}
	if kind != newFrame {
		return fmt.Errorf("raft stream: unknown frame %d", kind)
	}
	if _, err := io.ReadFull(c.Conn, head[1:]); err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(head[1:])
	if length > maxKeptFrame {
		c.unread = int64(length)
		return nil
	}
	frame := make([]byte, length)
	if _, err := io.ReadFull(c.Conn, frame); err != nil {
		return err
	}
	c.received.add(frame)
	c.pending = frame
	return nil
}
