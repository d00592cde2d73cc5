package site

import (
	"errors"
	"hash/maphash"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// counters count the requests of a site.
type counters struct {
	errors, abandoned, nanoseconds atomic.Uint64
	buckets                        [len(api.SiteCounts{}.Buckets)]atomic.Uint64
	cause                          lastCause
	gatewayErrors, withoutTask     recentFailures
	// limited counts the requests that a rate limit has refused. limitedProxy is the time of the latest one that seems
	// to have come through an untrusted proxy.
	limited      atomic.Uint64
	limitedProxy atomic.Pointer[time.Time]
	// refusalRecorded is the second of the latest refusal that was recorded without the option log, in Unix time.
	refusalRecorded atomic.Int64
}

// add counts a request whose response begins after latency. So a download or a stream does not count as slow.
func (c *counters) add(status int, latency time.Duration) {
	bucket := 0
	for bucket < len(api.LatencyBounds) && latency > api.LatencyBounds[bucket] {
		bucket++
	}
	c.buckets[bucket].Add(1)
	c.nanoseconds.Add(uint64(latency))
	switch {
	case status >= http.StatusInternalServerError:
		c.errors.Add(1)
	case status == statusClientLeft:
		c.abandoned.Add(1)
	default:
		c.cause.endStreak()
	}
}

// visitor tells clients apart, by their address and their program: many may be behind one router or proxy.
type visitor uint64

var visitorSeed = maphash.MakeSeed()

func (e *exchange) visitor() visitor {
	return visitor(maphash.String(visitorSeed, e.clientAddr().String()+" "+e.in.UserAgent()))
}

// streak is a series of failed requests. It notes whether several clients were affected, because the failures of a
// single client may be due to its own requests.
type streak struct {
	length         int
	first          visitor
	severalClients bool
}

func (s *streak) add(from visitor) {
	if s.length == 0 {
		s.first = from
	}
	s.length++
	s.severalClients = s.severalClients || from != s.first
}

// cause describes a request that gets a status of 500 or more.
type cause struct {
	kind  string // as in api.SiteCounts
	from  visitor
	task  *task // may be nil
	began time.Time
}

// lastCause explains the latest errors of a site. It is safe for concurrent use.
type lastCause struct {
	mu     sync.Mutex
	kind   string
	errors streak
	// probed is when the errors last led to a probe (second_opinion.go).
	probed      time.Time
	probeFailed bool
}

// Store notes an error.
func (l *lastCause) Store(c cause) {
	if c.kind == api.CauseTimeout && c.task != nil {
		c.task.timedOut(c.from, c.began, time.Now())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.kind = c.kind
	if c.kind != api.CauseNode {
		l.errors.add(c.from)
	}
}

func (l *lastCause) endStreak() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.errors = streak{}
	l.probeFailed = false
}

func (l *lastCause) load() (kind string, oneClient bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.kind, l.errors.length > 0 && !l.errors.severalClients
}

func (e *exchange) cause() cause {
	return cause{kind: e.causeKind(), from: e.visitor(), task: e.task, began: e.began}
}

// causeKind returns why a request gets a status of 500 or more.
func (e *exchange) causeKind() string {
	_, handshakeFailed := errors.AsType[handshakeError](e.err)
	_, unsent := errors.AsType[dialError](e.err)
	switch {
	case e.overloaded():
		return api.CauseNode
	case e.site.AuthURL != "" && e.granted == nil:
		return api.CauseAuth
	case e.err == nil && e.task == nil:
		return api.CauseNode
	case e.err == nil:
		return api.CauseTask
	case handshakeFailed:
		return api.CauseHandshake
	case errors.Is(e.err, errTimeout):
		return api.CauseTimeout
	case errors.Is(e.err, errNoTask) || e.task == nil:
		return api.CauseNoTask
	case unsent:
		return e.dialCause()
	}
	return api.CauseNoAnswer
}

// Counts returns what this Server has answered for each site that has had requests.
func (s *Server) Counts() (list []api.SiteCounts) {
	for _, sites := range s.routes.Load().hosts {
		for _, site := range sites {
			c := api.SiteCounts{Errors: site.counters.errors.Load(), Latency: site.counters.nanoseconds.Load()}
			for i := range c.Buckets {
				c.Buckets[i] = site.counters.buckets[i].Load()
			}
			c.Cause, c.OneClient = site.counters.cause.load()
			c.FailsProbe = site.counters.cause.failsProbe()
			c.Abandoned = site.counters.abandoned.Load()
			c.GatewayErrors = site.counters.gatewayErrors.load(time.Now())
			c.WithoutTask = site.counters.withoutTask.load(time.Now())
			c.Limited = site.counters.limited.Load()
			if at := site.counters.limitedProxy.Load(); at != nil {
				c.LimitsProxy = time.Since(*at) < proxyHintFor
			}
			for _, t := range site.pool.serving.Load().tasks {
				if site.Timeout > 0 && t.keepsTimingOut(time.Now()) {
					c.TimingOut = t.id
				}
			}
			if c.Requests() > 0 || c.Limited > 0 {
				c.Route = site.Route()
				list = append(list, c)
			}
		}
	}
	return list
}
