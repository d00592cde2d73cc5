package site

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// bootTime is how long after a change of a site's tasks a task that has never served counts as starting. Only an update
// waits until a task listens, and an application may need this long to start while its whole machine boots.
const bootTime = 2 * time.Minute

// recentFailures counts requests by the minute, for api.FailureWindow. It is safe for concurrent use.
type recentFailures struct {
	mu      sync.Mutex
	minutes []failingMinute
	latest  time.Time
	kind    string
}

type failingMinute struct {
	start time.Time
	streak
}

func (r *recentFailures) add(c cause, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.minutes); n == 0 || now.Sub(r.minutes[n-1].start) >= time.Minute {
		r.expireLocked(now)
		r.minutes = append(r.minutes, failingMinute{start: now})
	}
	r.minutes[len(r.minutes)-1].add(c.from)
	r.latest, r.kind = now, c.kind
}

func (r *recentFailures) expireLocked(now time.Time) {
	r.minutes = slices.DeleteFunc(r.minutes, func(m failingMinute) bool {
		return now.Sub(m.start) > api.FailureWindow
	})
}

func (r *recentFailures) load(now time.Time) api.RecentFailures {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expireLocked(now)
	if len(r.minutes) == 0 {
		return api.RecentFailures{}
	}
	sum := api.RecentFailures{Age: now.Sub(r.latest).Seconds(), Cause: r.kind, OneClient: true}
	for _, m := range r.minutes {
		sum.Count += uint64(m.length)
		if m.severalClients || m.first != r.minutes[0].first {
			sum.OneClient = false
		}
	}
	return sum
}

// noteFailure notes a request that gets a status of 500 or more.
func (e *exchange) noteFailure(status int) {
	c, counters := e.cause(), e.site.counters
	e.reason = c.kind
	counters.cause.Store(c)
	e.askSecondOpinion()
	// A task answers with these itself if it is a proxy in front of the application, as nginx often is.
	isGatewayError := status == http.StatusBadGateway || status == http.StatusGatewayTimeout
	switch {
	case c.kind == api.CauseNoTask:
		counters.withoutTask.add(c, time.Now())
	case isGatewayError && e.site.Status == 0 && !e.taskIsStarting():
		counters.gatewayErrors.add(c, time.Now())
	}
}

// taskIsStarting reports whether the request has gone to a new task that has not served anything yet.
func (e *exchange) taskIsStarting() bool {
	return e.task != nil && !e.task.hasServed() && time.Since(e.site.pool.serving.Load().since) < bootTime
}

// dialCause returns why the request's task has taken no connection.
func (e *exchange) dialCause() string {
	switch {
	case timedOut(e.err) || e.task.look(time.Now(), 0).unreachable:
		return api.CauseUnreachable
	case e.taskIsStarting():
		return api.CauseStarting
	}
	return api.CauseRefused
}
