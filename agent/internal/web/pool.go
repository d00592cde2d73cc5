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
	// When the last task of a site is told to stop, requests wait for its successor: at most maxHeld of them, until
	// holdTime has passed, or until the service has had no task at all for holdGap.
	holdTime = time.Minute
	holdGap  = 3 * time.Second
	maxHeld  = 1024
)

var errNoTask = errors.New("no task serves")

// pool balances the requests of a route over the tasks that serve it.
type pool struct {
	next    atomic.Uint32
	held    atomic.Int32
	serving atomic.Pointer[serving]
}

// serving are the tasks that get new requests.
type serving struct {
	tasks []*task
	since time.Time
	// replacing is set if there are none because the last ones were told to stop. Requests then wait until holdEnd.
	replacing, others bool
	holdEnd           time.Time
	outdated          chan struct{} // closed when the pool has other tasks
}

// set replaces the tasks that serve. others is set if the service has some that start or stop.
func (p *pool) set(tasks []*task, others bool) {
	slices.SortFunc(tasks, func(a, b *task) int { return strings.Compare(a.id, b.id) })
	last := p.serving.Load()
	same := last != nil && slices.Equal(last.tasks, tasks)
	if same && (!last.replacing || last.others == others) {
		return
	}
	next := &serving{tasks: tasks, since: time.Now(), others: others, outdated: make(chan struct{})}
	if same {
		next.since, next.replacing = last.since, true
	} else if last != nil && len(tasks) == 0 {
		next.replacing = slices.ContainsFunc(last.tasks, func(t *task) bool { return t.draining.Load() })
	}
	if next.replacing {
		next.holdEnd = next.since.Add(holdTime)
		if !others && time.Until(next.holdEnd) > holdGap {
			next.holdEnd = time.Now().Add(holdGap)
		}
	}
	if p.serving.Store(next); last != nil {
		close(last.outdated)
	}
}

// hold delays a request that finds no task, and reports whether it should look again.
func (p *pool) hold(r *http.Request, now *serving, began time.Time) bool {
	defer p.held.Add(-1)
	if p.held.Add(1) > maxHeld || !now.replacing {
		return false
	}
	select {
	case <-now.outdated:
		return true
	case <-time.After(min(time.Until(now.holdEnd), holdTime-time.Since(began))):
	case <-r.Context().Done():
	}
	return false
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
	for resends, late, dialling := 0, false, began; ; {
		now := p.serving.Load()
		next := p.pick(now.tasks, tried)
		if next == nil {
			if len(now.tasks) == 0 {
				if !p.hold(r, now, began) {
					return nil, t, errNoTask
				}
				dialling = time.Now()
				continue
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
		case unsent && !consumed(r) && time.Since(dialling) < dialPatience:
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
