package site

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/state"
)

const monitored = "a.test:80 a.test/up:80,passive"

// enterPhase changes the gate and the routes of the service s, in the order of the data plane.
func (n *node) enterPhase(phase state.SleepPhase) {
	service := n.a.Services["s"]
	service.Sleep = &state.AssignedSleep{Phase: phase}
	n.a.Services["s"] = service

	spec := gate.Spec{Stack: "blog", Idle: patience, Closed: phase != ""}
	n.cfg.Gates.Apply(map[string]gate.Spec{"s": spec}, nil, func() { n.Assign(n.a) })
}

// wantMonitorGets compares "STATUS|PHASE" of an answer, and checks that the request was no use.
func (n *node) wantMonitorGets(want, method, url string) {
	n.t.Helper()
	request, err := http.NewRequest(method, url, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	resp, err := n.client.Do(request)
	if err != nil {
		n.t.Fatal(err)
	}
	resp.Body.Close()

	if got := fmt.Sprint(resp.StatusCode, "|", resp.Header.Get(sleepHeader)); got != want {
		n.t.Errorf("%s %s gets %s, want %s", method, url, got, want)
	}
	if usage, _ := n.cfg.Gates.Usage(); len(usage) > 0 {
		n.t.Errorf("after %s %s, the usage is %q", method, url, usage)
	}
}

func TestPassiveSiteInEachPhase(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sleep()
	n.sites("s", monitored)
	n.task("s", "t", says("t"))

	for _, phase := range []state.SleepPhase{"", state.SleepClosing, state.SleepAsleep, state.SleepWaking, ""} {
		n.enterPhase(phase)
		n.wantMonitorGets("200|"+string(phase), "GET", "https://a.test/up")
		n.wantMonitorGets("200|"+string(phase), "HEAD", "https://a.test/up/db?full")
	}

	n.enterPhase(state.SleepAsleep)
	n.wantMonitorGets("503|asleep", "POST", "https://a.test/up")

	n.sites("s", monitored, func(w *state.AssignedWeb) { w.Unavailable = true })
	n.enterPhase(state.SleepAsleep)
	n.wantMonitorGets("503|asleep", "GET", "https://a.test/up")
	for _, c := range n.Counts() {
		if c.Errors > 0 {
			t.Errorf("the node's answers count as %d errors of %s", c.Errors, c.Route)
		}
	}

	answer := n.wake("s", "https://a.test/upload")
	n.enterPhase("")
	if got := <-answer; !strings.HasPrefix(got, "200 t /upload") {
		t.Errorf("a visitor gets %s", got)
	}
}

func TestPassiveSiteAnswersAfterItsGuards(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sites("s", "b.test:80,auth=users b.test/up:80,passive b.test/open:80,passive,public "+
		"c.test:80,allow=192.0.2.1 c.test/up:80,passive "+
		"d.test:80,auth-url=https://d.test/login d.test/login:80,public d.test/up:80,passive "+
		"e.test/up:81,passive,auth-url=http://s:81/")
	n.enterPhase(state.SleepAsleep)

	for url, want := range map[string]string{
		"https://b.test/up": "401|", "https://c.test/up": "403|", "http://b.test/open": "308|",
		"https://b.test/open": "200|asleep", "https://b.test/open/../admin": "400|",
		"https://d.test/up": "503|", "https://e.test/up": "503|", // their authentication service sleeps, too
	} {
		n.wantMonitorGets(want, "GET", url)
	}
}

func TestSleepDoesNotEndAnAlarm(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.sleep()
	n.sites("s", monitored)
	var status atomic.Int32
	n.task("s", "t", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) })

	for _, c := range []struct{ awake, asleep int32 }{{500, 503}, {404, 503}, {204, 200}, {404, 200}, {502, 503}} {
		status.Store(c.awake)
		n.enterPhase("")
		n.wantMonitorGets(fmt.Sprint(c.awake, "|"), "GET", "https://a.test/up")
		n.enterPhase(state.SleepAsleep)
		n.wantMonitorGets(fmt.Sprint(c.asleep, "|asleep"), "GET", "https://a.test/up")
	}

	n.task("s", "next", says("next"))
	n.wantMonitorGets("200|asleep", "GET", "https://a.test/up")
}
