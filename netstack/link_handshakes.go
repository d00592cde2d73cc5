package netstack

import (
	"context"
	"sync"
	"time"
)

// maxHandshakes is how many handshakes the stack has under way with one port of a task. More than the listener's
// backlog would make its kernel use SYN cookies. If a busy node then repeats a SYN before it has read the answer, the
// task's second answer differs from the first, and the connection is reset.
const maxHandshakes = 32

// handshakeTurns lets the stack's connections to a task begin in turns. The zero value is ready.
type handshakeTurns struct {
	byPort sync.Map // of chan struct{}, with the capacity maxHandshakes
}

// begin waits for a turn, at most for limit. The caller calls end when its handshake has ended.
func (h *handshakeTurns) begin(ctx context.Context, port uint16, limit time.Duration) (end func(), err error) {
	known, ok := h.byPort.Load(port)
	if !ok {
		known, _ = h.byPort.LoadOrStore(port, make(chan struct{}, maxHandshakes))
	}
	turns := known.(chan struct{})
	select {
	case turns <- struct{}{}:
		return func() { <-turns }, nil
	case <-time.After(limit):
		return nil, context.DeadlineExceeded
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
