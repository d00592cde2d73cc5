package site

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// reporting is a task that answers with its name, except at /report, which takes 15 s, /error and /crash.
func reporting(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/report":
			select {
			case <-time.After(15 * time.Second):
			case <-r.Context().Done():
			}
		case "/error":
			w.WriteHeader(http.StatusInternalServerError)
		case "/crash":
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, name)
	}
}

// TestImpatientVisitor: reloads of a slow page, or a page that breaks its connection, end no session and blame no task.
func TestImpatientVisitor(t *testing.T) {
	inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
		n.sites("s", "a.test:80,sticky,timeout=1m")
		n.task("s", "a", reporting("a"))
		n.task("s", "b", reporting("b"))
		n.client.Jar, _ = cookiejar.New(nil)
		session := n.do("GET", "https://a.test/", nil)
		for range 4 {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			r, _ := http.NewRequestWithContext(ctx, "GET", "https://a.test/report", nil)
			if _, err := n.client.Do(r); err == nil {
				t.Fatal("the report has arrived")
			}
			cancel()
		}
		<-time.After(time.Second)
		if c := n.Counts()[0]; c.Abandoned != 4 || c.Errors != 0 || c.TimingOut != "" {
			t.Errorf("got %+v", c)
		}
		n.want(session, "https://a.test/")
		n.want("502 502 Bad Gateway", "https://a.test/crash")
		n.want(session, "https://a.test/")
	})
}

func TestEvidenceOfErrors(t *testing.T) {
	type request struct{ client, path string }
	slow := []request{{"a", "/report"}, {"b", "/report"}, {"a", "/report"}}
	for name, c := range map[string]struct {
		requests  []request
		pause     time.Duration
		oneClient bool
		timingOut string
	}{
		"one client's errors":    {requests: []request{{"a", "/error"}, {"a", "/error"}}, oneClient: true},
		"the errors of two":      {requests: []request{{"a", "/error"}, {"b", "/error"}, {"b", "/error"}}},
		"a success between them": {requests: []request{{"a", "/error"}, {"a", "/"}, {"b", "/error"}}, oneClient: true},
		"one client's timeouts":  {requests: []request{slow[0], slow[0], slow[0]}, oneClient: true},
		"too few timeouts":       {requests: slow[:2]},
		"the timeouts of two":    {requests: slow, timingOut: "t"},
		"timeouts long ago":      {requests: slow, pause: 2 * lastTrial},
		"an answer after them":   {requests: []request{slow[0], slow[1], slow[2], {"a", "/"}}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(*limits) {}, func(t *testing.T, n *node) {
				n.sites("s", "a.test:80,timeout=2s")
				n.task("s", "t", reporting("t"))
				for _, r := range c.requests {
					n.do("GET", "https://a.test"+r.path, nil, "User-Agent", r.client)
				}
				<-time.After(c.pause)
				if got := n.Counts()[0]; got.OneClient != c.oneClient || got.TimingOut != c.timingOut {
					t.Errorf("got %+v", got)
				}
			})
		})
	}
}

// TestSlowRequestsOfABusyTask: timeouts do not count against a task that has answered while they waited.
func TestSlowRequestsOfABusyTask(t *testing.T) {
	var s standing
	began := time.Now()
	s.ask(began)
	s.answered(began.Add(time.Second), http.StatusOK, 0)
	end := began.Add(time.Minute)
	for client := range visitor(errorStreak) {
		s.timedOut(client, began, end)
	}
	if s.keepsTimingOut(end) {
		t.Error("the task is blamed")
	}
}

// TestParkedUploadBlamesNoTask: the node, not the task, ends an upload above its limit.
func TestParkedUploadBlamesNoTask(t *testing.T) {
	ctx, refuse := context.WithCancelCause(t.Context())
	refuse(errParked)
	e := &exchange{in: new(http.Request).WithContext(ctx), task: new(task), err: errParked}
	if got := e.causeKind(); got != api.CauseNode {
		t.Errorf("the cause is %q", got)
	}
}
