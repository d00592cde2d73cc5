package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/client"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeManager answers with JSON by path, without the API's version. A number is a status without a body.
type fakeManager struct {
	*httptest.Server
	mu      sync.Mutex
	answers map[string]any
	asked   map[string]int
}

func newManager(t *testing.T, name string) *fakeManager {
	m := &fakeManager{asked: map[string]int{}, answers: map[string]any{
		"/info":            json.RawMessage(`{"Name":"` + name + `","Swarm":{"ControlAvailable":true}}`),
		"/meshswarm/index": http.StatusNoContent,
		api.RouteSelf.Path: api.Rights{Role: api.RoleAdmin, Logs: true, Exec: true},
	}}
	for _, list := range []string{"/nodes", "/services", "/tasks", "/networks", "/secrets", "/configs"} {
		m.answers[list] = []string{}
	}
	m.Server = httptest.NewServer(m)
	t.Cleanup(m.Close)
	return m
}

func (m *fakeManager) set(path string, answer any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answers[path] = answer
}

func (m *fakeManager) times(path string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.asked[path]
}

func (m *fakeManager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := strings.TrimPrefix(r.URL.Path, "/v1.51")
	m.mu.Lock()
	answer := m.answers[path]
	m.asked[path]++
	index, _ := m.answers["index"].(string)
	m.mu.Unlock()
	w.Header().Set("X-Meshswarm-Index", index)
	switch answer := answer.(type) {
	case nil:
		w.WriteHeader(http.StatusNotFound)
	case int:
		w.WriteHeader(answer)
	case []byte:
		_, _ = w.Write(answer)
	default:
		_ = json.NewEncoder(w).Encode(answer)
	}
}

// echoCommands print what they are given, and fail if that has the word "fail".
type echoCommands struct{}

func (echoCommands) Get(ctx context.Context, manager *client.Client, path string) (*http.Response, error) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http"+manager.DaemonHost()[len("tcp"):]+path, nil)
	return manager.HTTPClient().Do(r)
}

func (echoCommands) Run(_ context.Context, _ *client.Client, args []string, s Streams) error {
	in, _ := io.ReadAll(s.In)
	fmt.Fprintf(s.Out, "%q %s", args, in)
	if strings.Contains(fmt.Sprint(args), "printed") {
		fmt.Fprint(s.Err, "printed: Error response from daemon: too many")
		return ErrPrinted
	}
	if strings.Contains(fmt.Sprint(args), "fail") {
		return errors.New("it failed")
	}
	return nil
}

func (echoCommands) Deploy(_ context.Context, _ *client.Client, d Deployment, s Streams) error {
	in, _ := io.ReadAll(s.In)
	d.OnLoaded(cmp.Or(d.Stack, "from-file"))
	fmt.Fprintf(s.Out, "{%s %v %v %v} %s", d.Stack, d.Variables, d.Prune, d.DryRun, in)
	return nil
}

func (echoCommands) Exec(_ context.Context, _ *client.Client, t Terminal, s Streams) error {
	fmt.Fprintf(s.Out, "%s %q", t.Task, t.Command)
	defer t.Started(func(_ context.Context, rows, columns uint) error {
		_, err := fmt.Fprint(s.Out, rows, "x", columns)
		return err
	})()
	for keys := make([]byte, 100); ; { // like a shell that ignores its client's end
		n, err := s.In.Read(keys)
		if err != nil || string(keys[:n]) == "\x04" {
			return err
		}
		_, _ = s.Out.Write(keys[:n])
	}
}

// visitor is a page with a session.
type visitor struct {
	*testing.T
	server      *Server
	origin, key string
}

func start(t *testing.T, managers ...*fakeManager) *visitor {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := Config{Commands: echoCommands{}, Listener: listener, Interval: 5 * time.Millisecond}
	for _, m := range managers {
		c, err := client.NewClientWithOpts(client.WithHost("tcp://"+m.Listener.Addr().String()),
			client.WithVersion("1.51"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		cfg.Managers = append(cfg.Managers, c)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	v := &visitor{T: t, server: s}
	v.origin, v.key, _ = strings.Cut(s.Link(), "/#token=")
	if err := json.NewDecoder(v.do("POST", "/api/session", "").Body).Decode(&v.key); err != nil {
		t.Fatal(err)
	}
	return v
}

// do sends a request as the page does. headers are names and values that replace the page's.
func (v *visitor) do(method, path, body string, headers ...string) *http.Response {
	v.Helper()
	r, _ := http.NewRequestWithContext(v.Context(), method, v.origin+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+v.key)
	r.Header.Set("Origin", v.origin)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	c := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := c.Do(r)
	if err != nil {
		v.Fatal(err)
	}
	v.Cleanup(func() { response.Body.Close() })
	return response
}

func TestGuard(t *testing.T) {
	v := start(t, newManager(t, "one"))
	port := v.origin[strings.LastIndexByte(v.origin, ':'):]
	const action = `{"Do":"service.remove","Target":"web"}`
	_, token, _ := strings.Cut(v.server.Link(), "#token=")
	for name, test := range map[string]struct {
		method, path string
		headers      []string
		want         int
	}{
		"the page":            {"GET", "/", []string{"Origin", "", "Authorization", ""}, 200},
		"an action":           {"POST", "/api/action", nil, 200},
		"a rebound name":      {"GET", "/", []string{"Host", "evil.example" + port}, 421},
		"localhost":           {"GET", "/", []string{"Host", "localhost" + port}, 421},
		"another port":        {"POST", "/api/action", []string{"Origin", "http://127.0.0.1:1"}, 403},
		"a longer origin":     {"GET", "/api/stream", []string{"Origin", v.origin + ".evil.example"}, 403},
		"a sandboxed frame":   {"POST", "/api/session", []string{"Origin", "null"}, 403},
		"a change from none":  {"POST", "/api/action", []string{"Origin", ""}, 403},
		"a socket from none":  {"GET", "/api/terminal", []string{"Origin", "", "Upgrade", "websocket"}, 403},
		"an unspent token":    {"GET", "/api/stream", []string{"Authorization", "Bearer " + token}, 401},
		"a key for a session": {"POST", "/api/session", nil, 401},
		"no key: stream":      {"GET", "/api/stream", []string{"Authorization", ""}, 401},
		"no key: action":      {"POST", "/api/action", []string{"Authorization", ""}, 401},
		"no key: logs":        {"GET", "/api/logs?id=a", []string{"Authorization", ""}, 401},
		"no key: lookup":      {"GET", "/api/lookup/volumes", []string{"Authorization", ""}, 401},
		"no key: terminal":    {"GET", "/api/terminal", []string{"Authorization", ""}, 401},
		"a path in an ID":     {"GET", "/api/lookup/explain?id=a/../../../secrets%3Fa", nil, 404},
		"the manager's API":   {"GET", "/api/lookup/secrets", nil, 404},
		"a large header":      {"GET", "/", []string{"Cookie", strings.Repeat("a", 2*maxHeader)}, 431},
	} {
		r := v.do(test.method, test.path, action, test.headers...)
		if r.StatusCode != test.want || len(r.Cookies()) > 0 {
			t.Errorf("%s: status %d, want %d; cookies %v", name, r.StatusCode, test.want, r.Cookies())
		}
		if got := r.Header.Get("Content-Security-Policy"); test.want != 431 && !strings.HasPrefix(got, policy) {
			t.Errorf("%s: the policy is %q", name, got)
		}
	}
}

func TestSessions(t *testing.T) {
	now := time.Now()
	s := &sessions{now: func() time.Time { return now }}
	refused := func(what, token string) {
		t.Helper()
		if _, ok := s.spend(token); ok {
			t.Errorf("%s opens a session", what)
		}
	}
	refused("no token, before there is one", "")
	replaced, token := s.newToken(), s.newToken()
	refused("a replaced token", replaced)
	first, ok := s.spend(token)
	if !ok || !s.has(first) || s.has("") || s.has(token) {
		t.Fatal("the token gives no key, or something else is a key")
	}
	refused("a spent token", token)
	refused("no token, after one is spent", "")
	token = s.newToken()
	now = now.Add(tokenLife + time.Second)
	refused("an old token", token)
	for i := range maxSessions {
		if !s.has(first) {
			t.Fatalf("the first session has ended after %d more", i)
		}
		s.spend(s.newToken())
	}
	if s.has(first) {
		t.Error("the oldest session never ends")
	}
}

// elsewhere is a listener that claims all addresses of the machine.
type elsewhere struct{ net.Listener }

func (elsewhere) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }

func TestOnlyLoopback(t *testing.T) {
	_, err := New(Config{Managers: []*client.Client{nil}, Commands: echoCommands{}, Listener: elsewhere{}})
	if err == nil {
		t.Error("a listener on all addresses is accepted")
	}
}
