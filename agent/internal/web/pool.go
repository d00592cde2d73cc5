package web

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/ctxtime"
)

const (
	// dialPatience is how long a request waits for a connection to any task.
	dialPatience = 10 * time.Second
	// startupTime is how long after a change of the tasks a request that all of them refuse is tried again, every
	// retryPause. Without a health check a task serves before it listens, and its node may learn of it later.
	startupTime = 3 * time.Second
	retryPause  = 25 * time.Millisecond
	// maxResends is how many more tasks get a request that one has not answered. It may be what has crashed that one.
	maxResends = 2
)

var errNoTask = errors.New("no task serves")

// pool balances requests over the tasks that serve one port of a service.
type pool struct {
	next    atomic.Uint32
	serving atomic.Pointer[serving]
}

// serving are the tasks that get new requests.
type serving struct {
	tasks []*task
	since time.Time
}

func (p *pool) set(tasks []*task) {
	slices.SortFunc(tasks, func(a, b *task) int { return strings.Compare(a.id, b.id) })
	if last := p.serving.Load(); last == nil || !slices.Equal(last.tasks, tasks) {
		p.serving.Store(&serving{tasks, time.Now()})
	}
}

// pick returns the next task in turn that has not been tried; one that is avoided only if there is no other.
func (p *pool) pick(tasks, tried []*task) (found *task) {
	turn := int(p.next.Add(1) % uint32(max(len(tasks), 1)))
	for i := range tasks {
		switch t := tasks[(turn+i)%len(tasks)]; {
		case slices.Contains(tried, t):
		case !t.avoided():
			p.next.Add(uint32(i)) // or the task after an avoided one would get its share, too
			return t
		case found == nil:
			found = t
		}
	}
	return found
}

// roundTrip sends a request to a task. It goes to another one if the first has got nothing of it, or has not answered
// and the request is safe to repeat. t is the task that was tried last.
func (p *pool) roundTrip(r *http.Request, h2c bool, began time.Time) (resp *http.Response, t *task, err error) {
	var tried []*task
	err = errNoTask
	// When a kept connection breaks, the transport repeats a safe request itself. If the task has died of it, the
	// error is then that of the dial. ReverseProxy gives each request a trace of its own.
	var written atomic.Bool
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && repeatable(r) {
		trace.WroteHeaders = func() { written.Store(true) }
	}
	for resends, late := 0, false; ; {
		now := p.serving.Load()
		next := p.pick(now.tasks, tried)
		if next == nil {
			if len(now.tasks) == 0 {
				return nil, t, errNoTask
			}
			if !late && time.Since(now.since) > startupTime || ctxtime.Sleep(r.Context(), retryPause) != nil {
				return nil, t, err
			}
			tried, late = tried[:0], false
			continue
		}
		t = next
		if resp, err = t.roundTrip(r, h2c); err == nil || r.Context().Err() != nil {
			return resp, t, err
		}
		_, unsent := errors.AsType[dialError](err)
		if written.Swap(false) && unsent {
			resends++
		}
		switch {
		case resends > maxResends:
			return nil, t, err
		case unsent && !consumed(r) && time.Since(began) < dialPatience:
			t.failed.Store(time.Now().UnixNano())
			timeout, ok := errors.AsType[net.Error](err)
			late = late || ok && timeout.Timeout() // a busy node is late, and a dead one leaves the assignments
		case !unsent && repeatable(r) && resends < maxResends:
			resends++
		default:
			return nil, t, err
		}
		tried = append(tried, t)
	}
}

// repeatable reports whether a request changes nothing (RFC 9110, 9.2.1), and can be sent again as it was.
func repeatable(r *http.Request) bool {
	return r.Body == nil && slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodOptions}, r.Method)
}

// consumed reports whether some of a request's body has been read.
func consumed(r *http.Request) bool {
	b, ok := r.Body.(*body)
	return ok && b.begun.Load()
}
