package notify

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var direct = Sender{NodeID: "node1", Proxy: func(*url.URL) (*url.URL, error) { return nil, nil }}

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL + "/token"
}

func TestFailuresHaveNoAddress(t *testing.T) {
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	elsewhere := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") })
	for want, address := range map[string]string{
		"404 Not Found": serve(t, func(w http.ResponseWriter, r *http.Request) {
			for w.WriteHeader(http.StatusNotFound); r.Context().Err() == nil; { // an answer without an end
				_, _ = io.WriteString(w, r.URL.Path)
			}
		}),
		"redirects are not followed": serve(t, http.RedirectHandler(elsewhere, http.StatusTemporaryRedirect).ServeHTTP),
		"not trusted":                untrusted.URL + "/token",
		"does not speak TLS":         strings.Replace(elsewhere, "http:", "https:", 1),
		"": serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Long", strings.Repeat("token", maxHeader))
		}),
	} {
		err := direct.Test(t.Context(), state.New().View(), state.Webhook{URL: address})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "token") ||
			strings.Contains(err.Error(), "127.0.0.1") {
			t.Errorf("%v, want %q and nothing of the address", err, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		webhook    state.Webhook
		status     int
		body, want string
		pause      time.Duration
	}{
		{state.Webhook{Type: state.WebhookDiscord}, 404, `{"message":"token","code":10015}`, "deleted", time.Hour},
		{state.Webhook{Type: state.WebhookDiscord}, 400, `{"code": 220001}`, "thread_id", 0},
		{state.Webhook{Type: state.WebhookSlack}, 410, "channel_is_archived\n", "is archived", time.Hour},
		{state.Webhook{Type: state.WebhookSlack}, 403, "token", "403 Forbidden", 0},
		{state.Webhook{Type: state.WebhookNtfy}, 429, `{"code":42908,"http":429}`, "quota", 0},
		{state.Webhook{Type: state.WebhookNtfy}, 400, `{"code":"token"}`, "400 Bad Request", 0},
		{state.Webhook{Ping: time.Minute}, 404, "", "404 Not Found", 0},
	} {
		c.webhook.URL = serve(t, func(w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			if query.Get("thread_id") != "7" || query.Has("wait") != (c.webhook.Type == state.WebhookDiscord) {
				t.Errorf("%s gets the query %s", c.webhook.Type, r.URL.RawQuery)
			}
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}) + "?thread_id=7"
		pause, err := direct.post(t.Context(), c.webhook, message{})
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "token") ||
			pause != c.pause {
			t.Errorf("%s: %v, and a pause of %s", c.body, err, pause)
		}
	}
}

func TestPingFallsBackToGet(t *testing.T) {
	ping := state.Webhook{Type: state.WebhookJSON, Ping: time.Minute}
	for name, c := range map[string]struct {
		webhook        state.Webhook
		post, get      int
		methods, wrong string
	}{
		"POST works":     {ping, 200, 200, "POST", ""},
		"Uptime Kuma 1":  {ping, 404, 200, "POST GET", ""},
		"only GET":       {ping, 405, 200, "POST GET", ""},
		"GET fails, too": {ping, 405, 403, "POST GET", "403"},
		"only POST":      {ping, 404, 405, "POST GET", "404"},
		"a failure":      {ping, 500, 200, "POST", "500"},
		"problems":       {state.Webhook{Type: state.WebhookJSON}, 405, 200, "POST", "405"},
		"a chat":         {state.Webhook{Type: state.WebhookDiscord, Ping: time.Minute}, 404, 200, "POST", "404"},
	} {
		seen := make(chan string, 2)
		c.webhook.URL = serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Get("status") != "up" || (r.ContentLength == 0) != (r.Method == "GET") {
				t.Errorf("%s: %s %s with %d bytes", name, r.Method, r.URL, r.ContentLength)
			}
			seen <- r.Method
			w.WriteHeader(map[string]int{"POST": c.post, "GET": c.get}[r.Method])
		}) + "?status=up"
		err := direct.Test(t.Context(), state.New().View(), c.webhook)
		methods := <-seen
		if len(seen) > 0 {
			methods += " " + <-seen
		}
		if methods != c.methods || (err == nil) != (c.wrong == "") ||
			(err != nil && !strings.Contains(err.Error(), c.wrong)) {
			t.Errorf("%s: %s, %v; want %s, %q", name, methods, err, c.methods, c.wrong)
		}
	}
}

func TestStall(t *testing.T) {
	address := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	err := direct.Test(ctx, state.New().View(), state.Webhook{URL: address})
	if err == nil || !strings.Contains(err.Error(), "does not answer") {
		t.Error(err)
	}
}

// soleManager is a Cluster that leads unless it is lost.
type soleManager struct {
	proposing sync.Mutex
	store     *state.Store
	lost      atomic.Bool
}

func (c *soleManager) Store() *state.Store { return c.store }
func (c *soleManager) IsLeader() bool      { return !c.lost.Load() }

func (c *soleManager) Leader() (id, addr string) {
	return map[bool]string{true: "node1"}[c.IsLeader()], ""
}

func (c *soleManager) Propose(_ context.Context, b state.Batch) (uint64, error) {
	c.proposing.Lock()
	defer c.proposing.Unlock()
	index := c.store.View().Index() + 1
	return index, c.store.Apply(index, b)
}

// newNotifier returns one whose swarm has a webhook, and no problems.
func newNotifier(t *testing.T, w state.Webhook) (Notifier, *soleManager) {
	c := &soleManager{store: state.New()}
	cluster := &state.Cluster{ID: "swarm", Webhooks: []state.Webhook{w}}
	if err := c.store.Apply(1, state.Batch{Ops: []state.Op{{Action: state.Create, Object: cluster}}}); err != nil {
		t.Fatal(err)
	}
	return Notifier{
		Sender: direct, Cluster: c, File: filepath.Join(t.TempDir(), "reported"), Logger: slog.New(slog.DiscardHandler),
		Read: func(context.Context) (health.Swarm, error) { return health.Swarm{}, nil },
	}, c
}

func run(t *testing.T, n Notifier) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// TestPing: pings need no look at the swarm, respect Retry-After, and are a problem while they keep failing.
func TestPing(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	var mended atomic.Bool
	var first atomic.Pointer[time.Time]
	n, c := newNotifier(t, state.Webhook{Name: "alive", Ping: time.Second,
		URL: serve(t, func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) == 1 {
				first.Store(new(time.Now()))
				w.Header().Set("Retry-After", "3")
			} else if time.Since(*first.Load()) < 3*time.Second {
				t.Error("a request came before the time of Retry-After")
			}
			if !mended.Load() {
				w.WriteHeader(http.StatusTooManyRequests)
			}
		})})
	n.Read = nil
	run(t, n)
	failure := func() string { return c.store.View().Webhooks()[0].Failure }
	polltest.Until(t, "a failure", func() bool { return failure() == "it answers 429 Too Many Requests" })
	if requests.Load() < keepsFailing {
		t.Errorf("a problem after %d requests", requests.Load())
	}
	mended.Store(true)
	polltest.Until(t, "the end of the failure", func() bool { return failure() == "" })
}

// A drill must not alarm anybody, or ping in the name of a production swarm that may be down.
func TestSwarmOnHoldSendsNothing(t *testing.T) {
	n, c := newNotifier(t, state.Webhook{Name: "alerts"})
	l := &loop{Notifier: n}

	for _, step := range []struct {
		name   string
		change func(*state.Cluster)
		sends  bool
	}{
		{"0.6 has restored it", func(c *state.Cluster) {
			c.Spec.Labels = map[string]string{state.LabelRestored: time.Now().Format(time.RFC3339Nano)}
		}, true},
		{"this version has", func(c *state.Cluster) { c.BeginGeneration("", time.Now()) }, false},
		{"a node has returned", (*state.Cluster).EndRestore, true},
	} {
		next := c.store.View().Cluster().Clone()
		step.change(next)
		op := state.Op{Action: state.Update, Object: next, Expected: next.Modified}
		if _, err := c.Propose(t.Context(), state.Batch{Ops: []state.Op{op}}); err != nil {
			t.Fatal(err)
		}

		l.followWebhooks()
		if sends := len(l.outboxes) > 0; sends != step.sends {
			t.Errorf("%s: the swarm sends messages: %t, want %t", step.name, sends, step.sends)
		}
	}
}

// TestLostMajorityOutlivesRestart: a manager is often restarted before the majority is back.
func TestLostMajorityOutlivesRestart(t *testing.T) {
	t.Parallel()
	var begun, over atomic.Int32
	n, c := newNotifier(t, state.Webhook{Name: "ops", Grace: time.Second,
		URL: serve(t, func(_ http.ResponseWriter, r *http.Request) {
			var m message
			if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
				t.Error(err)
			}
			begun.Add(int32(len(m.Begun)))
			over.Add(int32(len(m.Over)))
		})})
	c.lost.Store(true)
	stop := run(t, n)
	polltest.Until(t, "the file", func() bool { return len((&loop{Notifier: n}).readFile()) > 0 })
	stop()
	c.lost.Store(false)
	run(t, n)
	polltest.Until(t, "the end", func() bool { return over.Load() == 1 })
	if begun.Load() != 1 {
		t.Errorf("it has begun %d times", begun.Load())
	}
}

// TestFailedLookIsSent: a webhook that hears nothing must be able to rely on that.
func TestFailedLookIsSent(t *testing.T) {
	t.Parallel()
	n, c := newNotifier(t, state.Webhook{Name: "ops", Grace: time.Second,
		URL: serve(t, func(http.ResponseWriter, *http.Request) {})})
	n.Read = func(context.Context) (health.Swarm, error) { return health.Swarm{}, io.EOF }
	run(t, n)
	polltest.Until(t, "the message", func() bool {
		sent := c.store.View().Webhooks()[0].Reported
		return len(sent) == 1 && strings.HasSuffix(sent[0].Text, "cannot look for problems: EOF "+reason.Hidden)
	})
}

func TestLooksRarelyWhileNothingChanges(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		n, c := newNotifier(t, state.Webhook{Name: "ops", Grace: time.Hour})
		var looks atomic.Int32
		var broken atomic.Bool
		n.Read = func(context.Context) (health.Swarm, error) {
			looks.Add(1)
			if broken.Load() {
				return health.Swarm{}, io.EOF
			}
			return health.Swarm{}, nil
		}
		defer run(t, n)()
		want := func(when string, d time.Duration, want int32) {
			looks.Store(0)
			<-time.After(d)
			if got := looks.Load(); got != want {
				t.Errorf("%s: %d looks, want %d", when, got, want)
			}
		}
		want("at the start", tick+tick/2, 1)
		want("at rest", time.Minute, 12)
		broken.Store(true)
		if _, err := c.Propose(t.Context(), state.Batch{}); err != nil {
			t.Fatal(err)
		}
		want("after a commit", tick, 1)
		want("while a problem is in its grace period", time.Minute, 60)
	})
}
