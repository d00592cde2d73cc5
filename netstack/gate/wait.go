package gate

import (
	"container/list"
	"context"
	"errors"
	"time"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

const (
	// Patience is how long a client waits at most.
	Patience = 3 * time.Minute
	// MaxWaiting limits the clients that wait at one gate.
	MaxWaiting = 1024
)

// Gate.Wait returns these errors, or its context's.
var (
	ErrCrowded  = errors.New("too many clients wait for the service to start")
	ErrTimeout  = errors.New("the service has not started in time")
	ErrReplaced = errors.New("another agent has taken over before the service has started")
	ErrLeft     = errors.New("the client has left before the service has started")
)

// queue has the clients that wait at a gate. Gate.mu guards it, and its places.
type queue struct {
	length int
	// closed and closedAfterData have the places of the clients that have ended so, the earliest first. They may have
	// left, so they yield to new clients.
	closed, closedAfterData list.List
}

// place is one client's entry in a queue.
type place struct {
	opened <-chan struct{}
	lost   chan struct{} // closed when the client has to yield
	isGone bool
	// in and element are set while the place is in one of the queue's lists.
	in      *list.List
	element *list.Element
}

// Wait returns nil when the gate opens, or is open.
func (g *Gate) Wait(ctx context.Context) error { return g.WaitWatching(ctx, nil) }

// WaitWatching is Wait for a client whose connection may end meanwhile, as ends reports. A broken one gets ErrLeft. One
// that is closed may still want its answer, so it waits on until a new client needs its place, and then gets
// ErrCrowded. Those that have sent data are the last to yield.
func (g *Gate) WaitWatching(ctx context.Context, ends <-chan tcpconn.End) error {
	p, err := g.join()
	if p == nil {
		return err
	}
	defer g.quit(p)

	for timeout := time.After(Patience); ; {
		select {
		case end := <-ends:
			if end == tcpconn.Broken {
				return ErrLeft
			}
			g.offer(p, end)
		case <-p.opened:
			return nil
		case <-p.lost:
			return ErrCrowded
		case <-timeout:
			return ErrTimeout
		case <-g.set.replaced:
			return ErrReplaced
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Pass is Enter and Wait. Unless it returns an error, the caller has to call Leave.
func (g *Gate) Pass(ctx context.Context, cause Cause) error {
	if g.Enter(cause) {
		return nil
	}

	err := g.Wait(ctx)
	if err != nil {
		g.Leave()
	}
	return err
}

// Displace makes a closed client yield if the budget lacks room for a new client's claim. It reports whether one did,
// and has then charged the claim, because that client is about to release its own.
func (g *Gate) Displace(b *budget.Account, claim budget.Claim) bool {
	if g.IsOpen() || b.Lack(claim) == "" {
		return false
	}

	g.mu.Lock()
	hasYielded := g.queue.makeRoom()
	g.mu.Unlock()

	if hasYielded {
		b.Charge(claim)
	}
	return hasYielded
}

// join returns nil if the client need not wait, or may not.
func (g *Gate) join() (*place, error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.opened == nil {
		return nil, nil
	}
	if g.queue.length == MaxWaiting && !g.queue.makeRoom() {
		return nil, ErrCrowded
	}

	g.queue.length++
	return &place{opened: g.opened, lost: make(chan struct{})}, nil
}

// offer lets a new client take the place of one that has closed its connection.
func (g *Gate) offer(p *place, end tcpconn.End) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if p.in != nil {
		return
	}
	p.in = &g.queue.closed
	if end == tcpconn.ClosedAfterData {
		p.in = &g.queue.closedAfterData
	}
	p.element = p.in.PushBack(p)
}

func (g *Gate) quit(p *place) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queue.remove(p)
}

// makeRoom takes the place of a closed client, and reports whether there was one.
func (q *queue) makeRoom() bool {
	first := q.closed.Front()
	if first == nil {
		first = q.closedAfterData.Front()
	}
	if first == nil {
		return false
	}

	p := first.Value.(*place)
	q.remove(p)
	close(p.lost)
	return true
}

// remove may be called more than once.
func (q *queue) remove(p *place) {
	if p.isGone {
		return
	}

	p.isGone = true
	q.length--
	if p.in != nil {
		p.in.Remove(p.element)
	}
}
