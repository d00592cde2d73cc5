package site

import (
	"net/http"
	"sync"
	"time"
)

const (
	// avoidFor is how long a task that has refused a connection, or has had errorStreak errors in a row, gets requests
	// only if no better one takes them.
	avoidFor    = 5 * time.Second
	errorStreak = 3
	// A task seems to hang if it has answered nothing for hangsAfter, while the clients of hangRequests requests have
	// given up. A request must also have arrived at least lateAfter into the silence, because long polls follow an
	// answer at once, and are given up whenever a browser closes. If the clients still wait, the task seems to hang
	// only after waitsAfter, which is longer than a long poll.
	hangRequests           = 3
	hangsAfter, waitsAfter = 5 * time.Second, 90 * time.Second
	lateAfter              = 2 * time.Second
	// A silent task that nobody asks cannot show that it is well. So it gets one request after firstTrial. Each further
	// pause is trialFactor times its silence so far, up to lastTrial. That request may be lost.
	firstTrial, lastTrial = 6 * time.Second, time.Minute
	trialFactor           = 6
	// streamsPerRequest is how many responses in progress weigh as much as a request without an answer. Most of them
	// are idle WebSockets and event streams.
	streamsPerRequest = 32
)

// rank says how much is wrong with a task. A task gets requests only if no other task has a lower rank. Any client can
// make a healthy task overdue, erring or hung, so these ranks must neither move a sticky session nor be reported.
type rank int

const (
	well    rank = iota
	overdue      // it has owed an answer for much longer than answers take
	erring       // its last answers were errors
	hung         // see hangsAfter
	refused      // it, or its node, takes no connections
)

// standing is what a node has seen of a task. Its methods are safe for concurrent use.
type standing struct {
	lock        sync.Mutex
	distance    time.Duration // the round trip to its node
	unreachable bool

	// waiting counts the requests without an answer. early counts the requests that the task has failed unusually fast,
	// each for a short while, so that a task that fails quickly does not seem idle. streams counts the responses in
	// progress.
	waiting, early, streams int
	// since is when the task's silence began, with a request or with its last answer; zero if it owes no answer.
	// triedAt is when it last got a trial request. lost counts the requests that were given up during the silence.
	since, triedAt time.Time
	lost           int
	// uploads are the waiting requests with a long body, which their clients may send for hours.
	uploads int
	// askedAt is when the latest request came. lostUpTo is the value that askedAt had when a request was last lost.
	askedAt, lostUpTo time.Time

	// timeouts are the requests that have come since answeredAt, and have exceeded their site's timeout.
	timeouts               streak
	answeredAt, timedOutAt time.Time

	// served is set once the task has answered with a status below 500.
	served bool

	errors                   int // in a row
	erringUntil, refuseUntil time.Time
}

// view is a task's standing at one time.
type view struct {
	rank     rank
	distance time.Duration
	load     int
	// unreachable: the mesh has no path to its node.
	unreachable bool
	// trial: it is silent, and it is time to try it again.
	trial bool
}

// look returns the standing. patience is how long a task may be silent.
func (s *standing) look(now time.Time, patience time.Duration) view {
	s.lock.Lock()
	defer s.lock.Unlock()
	v := view{distance: s.distance, load: s.waiting + s.early + s.streams/streamsPerRequest, unreachable: s.unreachable}
	quiet := !s.since.IsZero() && now.Sub(s.since) > patience
	switch {
	case s.unreachable || now.Before(s.refuseUntil):
		v.rank = refused
		return v
	case s.hangs(now):
		v.rank = hung
		quiet = true
	case now.Before(s.erringUntil):
		v.rank = erring
	case quiet:
		v.rank = overdue
	}
	v.trial = quiet && s.trialDue(now)
	return v
}

func (s *standing) hangs(now time.Time) bool {
	if s.lost >= hangRequests {
		lostLateRequest := s.lostUpTo.Sub(s.since) >= lateAfter
		if lostLateRequest && now.Sub(s.since) >= hangsAfter {
			return true
		}
	}
	return s.waiting-s.uploads >= hangRequests && now.Sub(s.since) >= waitsAfter
}

// timedOut notes a request that has exceeded its site's timeout. If the task has answered another one meanwhile, only
// the request was slow.
func (s *standing) timedOut(from visitor, began, now time.Time) {
	s.change(func() {
		if !began.Before(s.answeredAt) {
			s.timeouts.add(from)
			s.timedOutAt = now
		}
	})
}

// keepsTimingOut reports whether the task has lately let several clients run into the timeout, and has answered none.
func (s *standing) keepsTimingOut(now time.Time) bool {
	s.lock.Lock()
	defer s.lock.Unlock()
	return s.timeouts.length >= errorStreak && s.timeouts.severalClients && now.Sub(s.timedOutAt) < 2*lastTrial
}

func (s *standing) hasServed() bool {
	s.lock.Lock()
	defer s.lock.Unlock()
	return s.served
}

func (s *standing) trialDue(now time.Time) bool {
	if s.triedAt.Before(s.since) {
		return now.Sub(s.since) >= firstTrial
	}
	return now.Sub(s.triedAt) >= min(trialFactor*s.triedAt.Sub(s.since), lastTrial)
}

// claimTrial reports whether the caller's request is the one that tries the task.
func (s *standing) claimTrial(now time.Time) bool {
	s.lock.Lock()
	defer s.lock.Unlock()
	if s.since.IsZero() || !s.trialDue(now) {
		return false
	}
	s.triedAt = now
	return true
}

// setPath notes whether the mesh reaches the task's node, and the round trip to it.
func (s *standing) setPath(reachable bool, distance time.Duration) {
	s.change(func() { s.unreachable, s.distance = !reachable, distance })
}

func (s *standing) change(f func()) {
	s.lock.Lock()
	defer s.lock.Unlock()
	f()
}

// ask notes a request. answered or gaveUp must follow.
func (s *standing) ask(now time.Time) {
	s.change(func() {
		s.waiting++
		s.askedAt = now
		if s.since.IsZero() {
			s.since = now
		}
	})
}

// answered records the status of a response; 0 if the task has broken the connection instead. A failed request keeps
// counting as load for the duration more. It returns the round trip to the task's node.
func (s *standing) answered(now time.Time, status int, more time.Duration) time.Duration {
	s.lock.Lock()
	defer s.lock.Unlock()
	s.timeouts = streak{}
	s.answeredAt, s.since = now, now
	s.lost = 0
	s.waiting--
	if s.waiting == 0 {
		s.since = time.Time{}
	}
	if status != 0 && status < http.StatusInternalServerError {
		s.served = true
		s.errors = 0
		s.erringUntil = time.Time{}
	} else {
		s.errors++
		if s.errors >= errorStreak {
			s.erringUntil = now.Add(avoidFor)
		}
	}
	failed := status == 0 || status >= http.StatusBadRequest
	if failed && more > 0 {
		s.early++
		time.AfterFunc(more, func() { s.change(func() { s.early-- }) })
	}
	return s.distance
}

// The arguments of gaveUp.
const requestLost, requestWithdrawn = true, false

// gaveUp records a request that has ended without an answer. lost is set if the task had the whole request for long
// enough to answer it.
func (s *standing) gaveUp(lost bool) {
	s.change(func() {
		s.waiting--
		if lost {
			s.lost++
			s.lostUpTo = s.askedAt
		} else if s.waiting == 0 && s.lost == 0 {
			s.since = time.Time{}
		}
	})
}

// refuse notes that the task could not be dialled.
func (s *standing) refuse(now time.Time) { s.change(func() { s.refuseUntil = now.Add(avoidFor) }) }

// upload adds to the uploads.
func (s *standing) upload(n int) { s.change(func() { s.uploads += n }) }

// stream adds to the responses in progress.
func (s *standing) stream(n int) { s.change(func() { s.streams += n }) }
