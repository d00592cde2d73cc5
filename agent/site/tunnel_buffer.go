package site

import (
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// messageBuffer is what each direction of a tunnel waits with, in bytes. A transfer borrows a larger buffer, for
	// borrowTime at a time.
	messageBuffer = 2 << 10
	borrowTime    = time.Second
)

// tunnelBuffer is the buffer of one direction. Most tunnels are idle, so it is large only while much data arrives, and
// the budget can spare that.
type tunnelBuffer struct {
	from   net.Conn
	memory *budget.Account
	small  [messageBuffer]byte
	large  *[copyBuffer]byte
	filled bool // the last read has filled small
}

// read waits for data, which is valid until the next call.
func (b *tunnelBuffer) read() ([]byte, error) {
	if b.filled && b.memory.Grow(0, copyBuffer, copyBuffer) > 0 {
		b.large = largeBuffers.Get().(*[copyBuffer]byte)
		_ = b.from.SetReadDeadline(time.Now().Add(borrowTime))
	}
	b.filled = false
	if b.large != nil {
		n, err := b.from.Read(b.large[:])
		if !timedOut(err) || errors.Is(err, syscall.ETIMEDOUT) {
			return b.large[:n], err
		}
		b.release()
		_ = b.from.SetReadDeadline(time.Time{})
	}
	n, err := b.from.Read(b.small[:])
	b.filled = n == len(b.small)
	return b.small[:n], err
}

func (b *tunnelBuffer) release() {
	if b.large != nil {
		largeBuffers.Put(b.large)
		b.memory.Shrink(copyBuffer)
	}
	b.large = nil
}

// copyTo is io.Copy.
func (b *tunnelBuffer) copyTo(to io.Writer) error {
	for {
		data, err := b.read()
		if len(data) > 0 {
			if _, err := to.Write(data); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}
