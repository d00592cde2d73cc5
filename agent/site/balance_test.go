package site

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// model is a task that answers after a time, as one of workers does. With a negative time it hangs.
type model struct {
	distance, takes time.Duration
	status, workers int
}

// offer has a balancer spread a minute of requests over tasks on a test's clock, and returns the share of each, in
// percent. Clients give up after five seconds.
func offer(t *testing.T, perSecond int, models ...model) (shares []float64) {
	bubbletest.Test(t, func(*testing.T) {
		var b balancer
		var tasks []*task
		var requests sync.WaitGroup
		got, workers := map[*task]int{}, map[*task]chan struct{}{}
		of := map[*task]model{}
		for _, m := range models {
			one := new(task)
			one.setPath(true, m.distance)
			tasks, of[one], workers[one] = append(tasks, one), m, make(chan struct{}, cmp.Or(m.workers, 1000))
		}
		for range 60 * perSecond {
			began := time.Now()
			to := b.pick(tasks, nil, began)
			got[to]++
			to.ask(began)
			requests.Go(func() {
				m := of[to]
				if m.takes < 0 {
					<-time.After(5 * time.Second)
					to.gaveUp(requestLost)
					return
				}
				workers[to] <- struct{}{}
				<-time.After(m.takes)
				<-workers[to]
				<-time.After(m.distance)
				b.note(to, cmp.Or(m.status, http.StatusOK), began, time.Now())
			})
			<-time.After(time.Second / time.Duration(perSecond))
		}
		requests.Wait()
		for _, one := range tasks {
			shares = append(shares, float64(100*got[one])/float64(60*perSecond))
		}
	})
	return shares
}

func TestShares(t *testing.T) {
	const ms, hangs = time.Millisecond, -1
	near, far := model{takes: 2 * ms}, model{distance: 30 * ms, takes: 2 * ms}
	slow, failing := model{takes: 100 * ms}, model{takes: ms, status: 500}
	for name, c := range map[string]struct {
		perSecond int
		tasks     []model
		// The first task's share is between these.
		least, most float64
	}{
		"a far task while the near one is idle":  {200, []model{far, near}, 0, 0},
		"a far task while the near one is full":  {200, []model{far, {takes: 10 * ms, workers: 1}}, 45, 55},
		"a task in the same data centre":         {20, []model{{distance: 2 * ms, takes: 2 * ms}, near}, 50, 50},
		"two near tasks and a far one":           {20, []model{near, near, far}, 50, 50},
		"two far tasks":                          {20, []model{{distance: 36 * ms, takes: 2 * ms}, far}, 50, 50},
		"a slower task":                          {200, []model{{takes: 400 * ms}, slow}, 15, 30},
		"a task that hangs, with few requests":   {3, []model{{takes: hangs}, near}, 1, 2},
		"a task that hangs, with many requests":  {200, []model{{takes: hangs}, slow}, 0, 0.5},
		"a near task that hangs":                 {20, []model{{takes: hangs}, far}, 0, 1},
		"a task that fails quickly":              {200, []model{failing, slow}, 0, 2},
		"a near task that fails quickly":         {200, []model{{takes: ms, status: 503}, far}, 0, 2},
		"a task that refuses requests quickly":   {200, []model{{takes: ms, status: 429}, slow}, 0, 50},
		"tasks that all fail still get requests": {20, []model{failing, failing}, 45, 55},
	} {
		t.Run(name, func(t *testing.T) {
			if got := offer(t, c.perSecond, c.tasks...); got[0] < c.least || got[0] > c.most {
				t.Errorf("the shares are %.1f, want %v to %v first", got, c.least, c.most)
			}
		})
	}
}

func TestStanding(t *testing.T) {
	var s standing
	now := time.Now()
	after := func(d time.Duration, want rank, trial bool) {
		t.Helper()
		now = now.Add(d)
		if v := s.look(now, time.Second); v.rank != want || v.trial != trial {
			t.Fatalf("got %+v, want rank %d and %v", v, want, trial)
		}
	}
	s.ask(now)
	s.gaveUp(requestWithdrawn) // a visitor has clicked on
	after(time.Hour, well, false)
	for range hangRequests { // long polls
		s.ask(now)
	}
	after(time.Second, well, false)
	after(time.Minute, overdue, true)
	if !s.claimTrial(now) || s.claimTrial(now) {
		t.Error("want one trial")
	}
	after(30*time.Second, hung, false)
	s.ask(now) // the trial
	for range hangRequests + 1 {
		s.gaveUp(requestLost)
	}
	after(time.Minute, hung, true)
	s.ask(now)
	s.answered(now, http.StatusOK, 0)
	after(time.Hour, well, false)
}

func TestSticky(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test/app:80,sticky", func(w *state.AssignedWeb) {
		w.Settings.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	})
	for _, id := range []string{"a", "b", "c"} {
		n.task("s", id, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, id) })
	}
	from := func(client int) string {
		return n.do("GET", "https://a.test/app/x", nil, "X-Forwarded-For", fmt.Sprint("192.0.2.", client))
	}
	tasks := map[string]bool{}
	for client := range 30 {
		first, second := from(client), from(client)
		tasks[first] = true
		if second != first || from(client) != first {
			t.Errorf("client %d, which keeps no cookies, leaves %q", client, first)
		}
	}
	if len(tasks) != 3 {
		t.Errorf("30 clients reach %v", tasks)
	}
	n.client.Jar, _ = cookiejar.New(nil)
	stays := func() string {
		t.Helper()
		first := from(0)
		for client := range 30 {
			if got := from(client); got != first {
				t.Fatalf("a client that changes its address goes from %q to %q", first, got)
			}
		}
		return strings.TrimPrefix(first, "200 ")
	}
	first := stays()
	n.set(first, state.EndpointDraining)
	second := stays()
	n.set(first, state.EndpointServing)
	if third := stays(); second == first || third != second {
		t.Errorf("the client has had %s, %s and %s", first, second, third)
	}
}

// TestSilentButWell: a task does not hang because of requests that it is not expected to have answered yet.
func TestSilentButWell(t *testing.T) {
	t.Parallel()
	t.Run("long polls whose clients leave", func(t *testing.T) {
		var s standing
		now := time.Now()
		for range hangRequests {
			s.ask(now)
		}
		for range hangRequests {
			s.gaveUp(requestLost)
		}
		for _, d := range []time.Duration{10 * time.Second, waitsAfter} {
			if s.hangs(now.Add(d)) {
				t.Errorf("it hangs after %v", d)
			}
		}
	})
	t.Run("uploads and streams whose clients still send", func(t *testing.T) {
		n := newNode(t)
		n.sites("s", "a.test:80,http")
		var got atomic.Int32
		n.task("s", "t", func(_ http.ResponseWriter, r *http.Request) { got.Add(1); io.Copy(io.Discard, r.Body) })
		for range hangRequests {
			n.raw(1, "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1000000000\r\n\r\nx")
			n.raw(1, "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
		}
		polltest.Within(t, patience, "the task has the requests", func() bool { return got.Load() == 2*hangRequests })
		task := n.routes.Load().find("a.test", "/").pool.serving.Load().tasks[0]
		if task.look(time.Now().Add(time.Hour), time.Second).rank == hung {
			t.Error("it hangs")
		}
	})
}

// TestSessionStays: a client of a sticky site leaves its task only if that takes no connections.
func TestSessionStays(t *testing.T) {
	now := time.Now()
	abandon := func(own *task) {
		for i := range hangRequests {
			own.ask(now.Add(time.Duration(i-hangRequests) * lateAfter))
			own.gaveUp(requestLost)
		}
	}
	fail := func(own *task) {
		for range errorStreak {
			own.ask(now)
			own.answered(now, http.StatusInternalServerError, 0)
		}
	}
	refuse := func(own *task) { own.refuse(now) }
	for name, c := range map[string]struct {
		before func(own *task)
		tried  bool // this request has failed there
		// Whether a client stays.
		withCookie, without bool
	}{
		"abandoned requests":         {abandon, false, true, true},
		"errors":                     {fail, false, true, true},
		"closed without a response":  {fail, true, true, true},
		"another request is refused": {refuse, false, true, false},
		"this request is refused":    {refuse, true, false, false},
		"the node is unreachable":    {func(own *task) { own.setPath(false, 0) }, false, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			var b balancer
			tasks := []*task{{id: "a"}, {id: "b"}}
			byAddress := affinity{client: netip.MustParseAddr("192.0.2.1")}
			own := b.pickSticky(tasks, nil, byAddress, now)
			c.before(own)
			var tried []*task
			if c.tried {
				tried = append(tried, own)
			}
			for a, want := range map[affinity]bool{{cookie: digest(own.id)}: c.withCookie, byAddress: c.without} {
				for range 2 { // the first request might be a trial
					if stays := b.pickSticky(tasks, tried, a, now) == own; stays != want {
						t.Errorf("%+v stays: %v", a, stays)
					}
				}
			}
		})
	}
}
