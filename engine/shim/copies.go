package shim

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// Copies copies the output of a process.
type Copies struct {
	running sync.WaitGroup
	reads   atomic.Int64
	writing atomic.Int32
}

// Go copies from a stream until its end, or until write fails.
func (c *Copies) Go(from io.Reader, write func([]byte) error) {
	c.running.Go(func() {
		buf := make([]byte, 32<<10)
		for {
			n, err := from.Read(buf)
			c.reads.Add(1)
			if n > 0 {
				c.writing.Add(1)
				err = errors.Join(write(buf[:n]), err)
				c.writing.Add(-1)
			}
			if err != nil {
				return
			}
		}
	})
}

// Ended returns a channel that is closed when all streams have ended.
func (c *Copies) Ended() <-chan struct{} {
	done := make(chan struct{})
	go func() {
		c.running.Wait()
		close(done)
	}()
	return done
}

// Wait waits for the rest of the output after the process' end, however slow its reader is. Another process that was
// left behind may hold the streams open: it is not waited for when it has written nothing for a second.
func (c *Copies) Wait() {
	for done := c.Ended(); ; {
		before := c.reads.Load()
		select {
		case <-done:
			return
		case <-time.After(time.Second):
			if c.writing.Load() == 0 && c.reads.Load() == before {
				return
			}
		}
	}
}
