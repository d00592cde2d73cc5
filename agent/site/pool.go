package site

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// dialPatience is how long a request waits for a connection to any task.
	dialPatience = 10 * time.Second
	// busyPatience replaces dialPatience while the tasks answer other requests. In a burst their backlogs are full, and
	// the kernel ignores further connections until they have caught up.
	busyPatience = time.Minute
	// startupTime is how long after a change of the tasks a request that all of them refuse is tried again, every
	// retryPause. Without a health check a task serves before it listens, and its node may learn of it later.
	startupTime = 3 * time.Second
	retryPause  = 25 * time.Millisecond
	// maxResends is how often a request without an answer is sent again. It may be what has crashed the task.
	maxResends = 2
	// uploadThreshold is the length in bytes above which a body counts as an upload. So does a body of unknown length.
	uploadThreshold = 32 << 10
	// When the last task of a site is told to stop, requests wait for its successor: at most maxHeld of them, until
	// holdTime has passed, or until the service has had no task at all for holdGap.
	holdTime = time.Minute
	holdGap  = 3 * time.Second
	maxHeld  = 1024
)

var errNoTask = errors.New("no task serves")

// pool balances the requests of a route over the tasks that serve it.
type pool struct {
	balancer
	held    atomic.Int32
	serving atomic.Pointer[serving]
	// answered is when a task has last answered a request, in nanoseconds since processStart.
	answered atomic.Int64
	// failing is set if the tasks of a passive site have failed its last request, and no task has joined them since.
	failing atomic.Bool
	// awaitsStart is set while the service sleeps or wakes up. Only follow uses it.
	awaitsStart bool
}

// processStart is the base for times that do not change with the clock.
var processStart = time.Now()

// mayDialAgain reports whether a request that began to dial at since may try again after err.
func (p *pool) mayDialAgain(since time.Time, err error) bool {
	waited := time.Since(since)
	if waited < dialPatience {
		return true
	}
	silence := time.Since(processStart) - time.Duration(p.answered.Load())
	return timedOut(err) && silence < dialPatience && waited < busyPatience
}

func timedOut(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}

// serving are the tasks that get new requests.
type serving struct {
	tasks []*task
	since time.Time
	// replacing is set if tasks is empty because the last tasks were told to stop. Requests then wait until holdEnd.
	// others is set if the service has tasks that are starting or stopping.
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

	if last != nil && slices.ContainsFunc(tasks, func(t *task) bool { return !slices.Contains(last.tasks, t) }) {
		p.failing.Store(false)
	}

	next := &serving{tasks: tasks, since: time.Now(), others: others, outdated: make(chan struct{})}
	if same {
		next.since = last.since
		next.replacing = true
	} else if last != nil && len(tasks) == 0 {
		next.replacing = slices.ContainsFunc(last.tasks, func(t *task) bool { return t.draining.Load() })
	}
	if next.replacing {
		next.holdEnd = next.since.Add(holdTime)
		if !others && time.Until(next.holdEnd) > holdGap {
			next.holdEnd = time.Now().Add(holdGap)
		}
	}
	p.serving.Store(next)
	if last != nil {
		close(last.outdated)
	}
}

// follow calls set, and ends the hold after a start that has failed. The stop of a stack begins a hold, as an update
// does, but its clients have already waited at the gate. Calls must not overlap.
func (p *pool) follow(tasks []*task, others bool, phase state.SleepPhase) {
	before, hasAwaited := p.serving.Load(), p.awaitsStart
	p.awaitsStart = phase == state.SleepAsleep || phase == state.SleepWaking
	p.set(tasks, others)

	startHasEnded := hasAwaited && !p.awaitsStart
	if !startHasEnded || !before.replacing || len(tasks) > 0 {
		return
	}

	last := p.serving.Load()
	p.serving.Store(&serving{since: last.since, others: others, outdated: make(chan struct{})})
	close(last.outdated)
}

// hold delays a request that finds no task, and reports whether it should look again.
func (p *pool) hold(r *http.Request, current *serving, began time.Time) bool {
	held := p.held.Add(1)
	defer p.held.Add(-1)
	if held > maxHeld || !current.replacing {
		return false
	}
	select {
	case <-current.outdated:
		return true
	case <-time.After(min(time.Until(current.holdEnd), holdTime-time.Since(began))):
	case <-r.Context().Done():
	}
	return false
}

// roundTrip sends a request to one of the site's tasks. It sends the request again if the task has received none of it,
// or has not answered and the request is safe to repeat. sticky may be nil. t is the task that was tried last.
func (s *site) roundTrip(r *http.Request, sticky *affinity) (resp *http.Response, t *task, err error) {
	p, began := s.pool, time.Now()
	var (
		tried     []*task
		resends   int
		fresh     bool // the next attempt needs a new connection
		dialsLate bool // a dial has timed out in this round over the tasks
	)
	dialling := began
	err = errNoTask
	for now := began; ; now = time.Now() {
		current := p.serving.Load()
		if len(current.tasks) == 0 {
			if !p.hold(r, current, began) {
				return nil, t, errNoTask
			}
			dialling = time.Now()
			continue
		}
		var next *task
		if sticky != nil {
			next = p.pickSticky(current.tasks, tried, *sticky, now)
		} else {
			next = p.pick(current.tasks, tried, now)
		}
		if next == nil { // all have been tried
			mayBeStarting := time.Since(current.since) <= startupTime
			if !dialsLate && !mayBeStarting {
				return nil, t, err
			}
			if ctxtime.Sleep(r.Context(), retryPause) != nil {
				return nil, t, err
			}
			tried = tried[:0]
			dialsLate = false
			continue
		}
		t = next
		resp, err = s.try(t, r, fresh, now)
		if err == nil || r.Context().Err() != nil || errors.Is(err, errTimeout) {
			return resp, t, err
		}
		_, unsent := errors.AsType[dialError](err)
		_, stale := errors.AsType[staleError](err)
		switch {
		case unsent && !consumed(r) && p.mayDialAgain(dialling, err):
			t.refuse(time.Now())
			dialsLate = dialsLate || timedOut(err) // a busy node is late, and a dead one leaves the assignments
		case !unsent && repeatable(r) && resends < maxResends:
			resends++
			fresh = true
		default:
			return nil, t, err
		}
		if !stale {
			tried = append(tried, t)
		}
	}
}

// try sends a request to a task once, and notes how that went.
func (s *site) try(t *task, r *http.Request, fresh bool, began time.Time) (*http.Response, error) {
	upload, _ := r.Body.(*body)
	var limit *timeLimit
	if s.Timeout > 0 {
		r, limit = withTimeLimit(r, s.Timeout)
	}
	if r.ContentLength < 0 || r.ContentLength > uploadThreshold {
		t.upload(1)
		defer t.upload(-1)
	}
	t.ask(began)
	resp, err := t.roundTrip(r, s.protocol(t, r), fresh, began)
	if limit != nil && limit.end() {
		if err == nil {
			_ = resp.Body.Close()
		}
		resp, err = nil, errTimeout
	}
	now := time.Now()
	if err == nil {
		s.pool.answered.Store(int64(now.Sub(processStart)))
		s.pool.note(t, resp.StatusCode, began, now)
		return resp, nil
	}
	_, unsent := errors.AsType[dialError](err)
	_, stale := errors.AsType[staleError](err)
	switch {
	case err == errTimeout:
		t.gaveUp(requestLost)
	case r.Context().Err() != nil:
		hasWholeRequest := upload == nil || upload.ended.Load()
		lost := hasWholeRequest && now.Sub(began) > s.pool.patience()
		t.gaveUp(lost)
	case unsent, stale, upload != nil && upload.broken.Load():
		t.gaveUp(requestWithdrawn)
	default:
		s.pool.note(t, 0, began, now)
	}
	return nil, err
}

// protocol returns the protocol in which a request is sent to a task of the site.
func (s *site) protocol(t *task, r *http.Request) protocol {
	p := protocol{http2: s.http2(r), tls: s.TLS}
	if t.addr.Port() != s.Port { // it is from before an update
		p.tls = t.secure.Load()
	}
	if p.tls {
		p.serverName, _ = splitHost(r.Host)
	}
	return p
}

// http2 reports whether the site's tasks get a request in HTTP/2. WebSockets need HTTP/1.1, and gRPC needs HTTP/2.
func (s *site) http2(r *http.Request) bool {
	if s.TLS && r.ProtoMajor == 2 {
		kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), "+")
		return kind == "application/grpc"
	}
	return s.H2C && r.Header["Upgrade"] == nil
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
