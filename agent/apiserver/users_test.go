package apiserver

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/user"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

var lastUsersAddr atomic.Uint32

// usersNode is a manager with an address that no other test has.
func usersNode(t *testing.T, fc *fakeCluster) *fakeNode {
	t.Helper()
	n := managerNode(fc)
	n.status.ListenAddr = netip.AddrFrom4([4]byte{127, 78, byte(os.Getpid()), byte(lastUsersAddr.Add(1)%250 + 1)})
	n.status.NodeID, n.status.NodeAddr = fc.self, n.status.ListenAddr.String()
	return n
}

func usersAddr(n *fakeNode) string {
	return fmt.Sprintf("%s:%d", n.status.NodeAddr, api.DefaultAccessPort)
}

func listens(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// userClient is a client at the port for users.
type userClient struct {
	addr   string
	secure *tls.Config
	// kept, if it is set, keeps connections for later requests.
	kept *http.Transport
}

// askForAccess sends a request for access to a socket, and returns the key with the answer.
func askForAccess(t *testing.T, socket string, req access.Request) (key []byte, code int, answer string) {
	t.Helper()
	key, csr, err := access.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if req.CSR == "" {
		req.CSR = string(csr)
	}
	req.Validity = time.Hour
	body, _ := json.Marshal(req)
	code, _, answer = raw(t, socket, http.MethodPost, api.RouteAddUser.Path, string(body))
	return key, code, answer
}

// addUser gives somebody access, and returns a client of node n when that serves it.
func addUser(t *testing.T, socket string, n *fakeNode, rights access.Rights) userClient {
	t.Helper()
	key, code, answer := askForAccess(t, socket, access.Request{Rights: rights})
	var g access.Grant
	if err := json.Unmarshal([]byte(answer), &g); err != nil || code != http.StatusCreated {
		t.Fatalf("add %s: %d %s", rights.Name, code, answer)
	}
	secure, err := access.ClientTLS([]byte(g.CA), []byte(g.Cert), key)
	if err != nil {
		t.Fatal(err)
	}
	p := userClient{addr: usersAddr(n), secure: secure}
	polltest.Until(t, "the port for users", func() bool {
		code, _ := p.do(t, "GET "+api.RouteSelf.Path, "")
		return code == http.StatusOK
	})
	return p
}

// open sends "METHOD /path", with headers as "Name: value".
func (p userClient) open(t *testing.T, request, body string, headers ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "https://"+p.addr+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	for _, h := range append(headers, "Content-Type: application/json") {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	return cmp.Or(p.kept, &http.Transport{TLSClientConfig: p.secure, DisableKeepAlives: true}).RoundTrip(req)
}

// do returns the status and the body of an answer, or 0 and the error.
func (p userClient) do(t *testing.T, request, body string, headers ...string) (int, string) {
	resp, err := p.open(t, request, body, headers...)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func (p userClient) want(t *testing.T, request string, code int, text string, headers ...string) {
	t.Helper()
	if got, answer := p.do(t, request, "", headers...); got != code || !strings.Contains(answer, text) {
		t.Errorf("%s: %d %s, want %d %s", request, got, answer, code, text)
	}
}

// connection returns an open connection on which one request has been answered, up to the body.
func (p userClient) connection(t *testing.T, path string) io.Reader {
	t.Helper()
	conn, err := tls.Dial("tcp", p.addr, p.secure)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: manager\r\n\r\n", path)
	in := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %v %v", path, resp, err)
	}
	return in
}

func wantClosed(t *testing.T, what string, conn io.Reader) {
	t.Helper()
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s stays open", what)
	}
}

// endlessEngine has events without end.
func endlessEngine() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if strings.HasSuffix(r.URL.Path, "/events") {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	})
}

// TestPortForUsers: the port is open only while somebody has access, and only to the certificates in the store.
func TestPortForUsers(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	_, c := start(t, Config{Node: n})
	if listens(usersAddr(n)) {
		t.Error("the port is open before anybody has access")
	}
	ada := addUser(t, socketOf(c), n, access.Rights{Name: "ada", Role: access.Admin})
	ada.want(t, "GET "+api.RouteSelf.Path, 200, `{"Name":"ada","Role":"admin","Logs":true,"Exec":true,"Expires":"2`)
	ada.want(t, "GET /v1.41/swarm", 200, "SWMTKN")
	ada.want(t, "GET /v1.41/swarm", 403, "web pages", "Origin: https://example.org")
	ada.want(t, "POST /v1.41/swarm/leave?force=1", 403, "only at its socket")
	ada.want(t, "POST /meshswarm/down", 403, "only at its socket")
	for _, path := range []string{api.RouteUsers.Path, "/swarm", "/info"} {
		if _, text := ada.do(t, "GET "+path, ""); strings.Contains(text, "PRIVATE") || strings.Contains(text, `"Key"`) {
			t.Errorf("%s has a key: %s", path, text)
		}
	}
	web := spec("web", publish(api.DefaultAccessPort, ""))
	_, err := c.ServiceCreate(t.Context(), web, swarm.ServiceCreateOptions{})
	wantError(t, err, cerrdefs.IsInvalidArgument, "for users who have access")

	// Whoever has had the authority's key, like a former manager, still cannot make a user.
	signedBy := func(ca, caKey []byte) userClient {
		authority, _ := access.ParseAuthority(ca, caKey)
		key, csr, _ := access.NewKey()
		cert, _, _ := authority.Sign(csr, "ada", time.Now(), time.Now().Add(time.Hour))
		secure, err := access.ClientTLS(fc.store.View().Access().Cert, cert, key)
		if err != nil {
			t.Fatal(err)
		}
		return userClient{addr: ada.addr, secure: secure}
	}
	a := fc.store.View().Access()
	signedBy(a.Cert, a.Key).want(t, "GET /_ping", 403, "has been removed")
	ca, caKey, _ := access.NewAuthority(time.Now())
	signedBy(ca, caKey).want(t, "GET /_ping", 0, "")
	userClient{addr: ada.addr, secure: &tls.Config{RootCAs: ada.secure.RootCAs}}.want(t, "GET /_ping", 0, "")

	ada.want(t, "DELETE /meshswarm/access/ada", 204, "")
	polltest.Until(t, "the closed port", func() bool { return !listens(ada.addr) })
	if fc.store.View().Access() != nil {
		t.Error("the authority outlives the last user")
	}
	addUser(t, socketOf(c), n, access.Rights{Name: "ada", Role: access.Viewer})
	ada.want(t, "GET /_ping", 0, "certificate")
}

func TestAccessRefused(t *testing.T) {
	t.Parallel()
	fc, c := startManager(t)
	refused := func(want string, req access.Request) {
		t.Helper()
		req.Role = access.Viewer
		if _, code, text := askForAccess(t, socketOf(c), req); code < 400 || !strings.Contains(text, want) {
			t.Errorf("%d %s, want %q", code, text, want)
		}
	}
	ada := access.Rights{Name: "ada", Role: access.Viewer}
	create(t, c, spec("web", publish(8080, "")))
	refused("invalid name", access.Request{})
	refused("bad certificate request", access.Request{Rights: ada, CSR: "x"})
	refused("in use by service", access.Request{Rights: ada, Port: 8080})
	refused("are for services", access.Request{Rights: ada, Port: 30001})
	refused("may not open ports below 1024", access.Request{Rights: ada, Port: 443})
	if fc.store.View().Access() != nil {
		t.Error("a refused request has made an authority")
	}
	askForAccess(t, socketOf(c), access.Request{Rights: ada})
	refused("has access already", access.Request{Rights: ada})
	refused("serve users on port 2378", access.Request{Name: "bob", Port: 2400})
	if code, _, text := raw(t, socketOf(c), http.MethodDelete, "/meshswarm/access/bob", ""); code != 404 {
		t.Errorf("remove somebody without access: %d %s", code, text)
	}
}

// TestRevocation: a removal at the leader ends the streams and idle connections at another manager, and only those of
// that user. So does the end of the access's time.
func TestRevocation(t *testing.T) {
	t.Parallel()
	leader, follower := newFakeCluster(t), newFakeCluster(t)
	follower.self = testWorker
	first, second := usersNode(t, leader), usersNode(t, follower)
	replicate(t, leader, follower)
	ls, c := start(t, Config{Node: first})
	hs := httptest.NewServer(ls.Handler())
	t.Cleanup(hs.Close)
	var ahead atomic.Int64
	start(t, Config{Node: second, Member: memberWith(Member{Forward: &toServer{url: hs.URL}}),
		Engine: startEngine(t, endlessEngine()),
		Now:    func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})

	ada := addUser(t, socketOf(c), second, access.Rights{Name: "ada", Role: access.Viewer})
	bob := addUser(t, socketOf(c), second, access.Rights{Name: "bob", Role: access.Admin})
	stream, idle, others := ada.connection(t, "/events"), ada.connection(t, "/_ping"), bob.connection(t, "/events")
	raw(t, socketOf(c), http.MethodDelete, "/meshswarm/access/ada", "")
	ada.want(t, "GET /_ping", 403, "the access of ada has been removed")
	wantClosed(t, "the stream", stream)
	wantClosed(t, "the idle connection", idle)

	follower.apply(t, state.Op{Action: state.Create, Object: testNodeObject(state.NewID(), "later", "worker")})
	for in := bufio.NewReader(others); ; {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatalf("another user's stream: %v", err)
		}
		if strings.Contains(line, `"later"`) {
			break
		}
	}
	ahead.Store(int64(2 * time.Hour))
	wantClosed(t, "the stream after its time", others)
	bob.want(t, "GET /_ping", 403, "has expired")
}

// TestCutOffManager: a manager that would not hear of a removal serves nobody, and ends its streams.
func TestCutOffManager(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	s, err := New(Config{Socket: shortDir(t) + "/s", Node: n, Engine: startEngine(t, endlessEngine())})
	if err != nil {
		t.Fatal(err)
	}
	s.leader.wait = 50 * time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	defer func() { cancel(); <-done }()
	<-s.Listening()

	ada := addUser(t, s.cfg.Socket, n, access.Rights{Name: "ada", Role: access.Admin})
	stream := ada.connection(t, "/events")
	fc.setLeader("")
	ada.want(t, "GET /containers/json", 503, "reaches no leader")
	wantClosed(t, "the stream", stream)
	fc.setLeader(testNode)
	polltest.Until(t, "service with a leader",
		func() bool { code, _ := ada.do(t, "GET /_ping", ""); return code == 200 })
}

// TestUserLimit: one user's requests leave room for others.
func TestUserLimit(t *testing.T) {
	var conns connsByUser
	var end func()
	for range maxUserRequests {
		_, end, _ = conns.begin("ada", &listen.Conn{})
	}
	if _, _, ok := conns.begin("ada", &listen.Conn{}); ok {
		t.Error("a request above the limit is admitted")
	}
	if _, _, ok := conns.begin("bob", &listen.Conn{}); !ok {
		t.Error("another user is refused")
	}
	end()
	if _, _, ok := conns.begin("ada", &listen.Conn{}); !ok {
		t.Error("a request that has ended still counts")
	}
}

// TestAudit: changes are recorded with their caller and result, reads and bodies are not.
func TestAudit(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n, dir := usersNode(t, fc), t.TempDir()
	_, c := start(t, Config{Node: n, DataDir: dir, Engine: startEngine(t, endlessEngine())})
	id := create(t, c, spec("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Env = []string{hidden} }))
	addTask(t, fc, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	ada := addUser(t, socketOf(c), n, access.Rights{Name: "ada", Role: access.Admin})
	ada.do(t, "POST /secrets/create", `{"Name":"pw","Data":"aGlkZGVu"}`)
	ada.do(t, "GET /services", "")
	ada.do(t, "POST /meshswarm/dry-run", "{}")
	ada.do(t, "POST /v1.41/services/"+id+"/update?version=1&rollback=previous", "{")
	ada.do(t, "POST /v1.41/build?buildargs="+hidden, "")
	ada.do(t, "GET /meshswarm/tasks/task1/port/5432", "", "Connection: Upgrade", "Upgrade: tcp")
	ada.do(t, "DELETE /v1.41/images/reg.example/web:1", "")
	_ = c.ContainerKill(t.Context(), "db", "")
	_, _ = c.ContainerExecCreate(t.Context(), "db", container.ExecOptions{Cmd: []string{hidden}})
	ada.do(t, "DELETE /v1.41/services/"+id, "")
	ada.do(t, "POST /meshswarm/stacks/shop/submit", `{"Restores":1,"Listed":[{}]}`)

	me := accountOfTest(t)
	want := []string{
		me + " socket service create web 201", me + " socket access create ada 201", "ada access secret create pw 201",
		"ada access service rollback web 400", "ada access build  200",
		"ada access task port-forward 5432 web.1.task1 0", "ada access image remove reg.example/web:1 200",
		me + " socket container kill db 200", me + " socket container exec db 200", "ada access service remove web 200",
		"ada access stack rollback shop 400",
	}
	var entries []access.Entry
	var text string
	polltest.Until(t, "all entries", func() bool {
		_, text = ada.do(t, "GET /meshswarm/nodes/self/audit", "")
		return json.Unmarshal([]byte(text), &entries) == nil && len(entries) >= len(want)
	})
	missing := map[string]bool{}
	for _, entry := range want {
		missing[entry] = true
	}
	for _, e := range entries {
		got := fmt.Sprintf("%s %s %s %s %d", e.Who, e.Via, e.Action, e.Object, e.Status)
		if !missing[got] || e.Time.IsZero() || (e.From == "") != (e.Via == access.ViaSocket) {
			t.Errorf("unexpected entry %+v", e)
		}
		delete(missing, got)
	}
	if strings.Contains(text, hidden) || strings.Contains(text, "aGlkZGVu") {
		t.Errorf("the log has a body or a query: %s", text)
	}
	if _, text := ada.do(t, "GET /meshswarm/nodes/node1/audit?tail=2", ""); strings.Count(text, `"Who"`) != 2 {
		t.Errorf("the last two: %s", text)
	}
	ada.want(t, "GET /meshswarm/nodes/self/audit?tail=-1", 400, "not a number of entries")
}

func accountOfTest(t *testing.T) string {
	t.Helper()
	if me, err := user.LookupId(fmt.Sprint(os.Geteuid())); err == nil {
		return me.Username
	}
	return fmt.Sprint(os.Geteuid())
}

func TestAuditNamesActions(t *testing.T) {
	s := unstarted(t)
	for request, want := range map[string]string{
		"PUT /nodes/n/program":                              "node program upload: n",
		"DELETE /nodes/n/program":                           "node program cleanup: n",
		"POST /volumes/data/snapshot":                       "volume snapshot read: data",
		"POST /volumes/data/snapshots":                      "volume snapshot: data",
		"DELETE /volumes/data/snapshots":                    "volume snapshot remove: data",
		"DELETE /volumes/data/move":                         "volume move cancel: data",
		"DELETE /volumes/move":                              "volume remove: move",
		"GET /tasks/t/engine/v1.41/containers/task/archive": "task copy from: t",
		"PUT /tasks/t/engine/v1.41/containers/task/archive": "task copy to: t",
		"POST /stacks/shop/submit":                          "stack deploy: shop",
	} {
		method, path, _ := strings.Cut(request, " ")
		rt, _ := s.match(method, "/meshswarm"+path)
		kind, verb, object := describeChange(httptest.NewRequest(method, path, nil), "/meshswarm"+path, rt.Audit)
		if got := kind + " " + verb + ": " + object; got != want {
			t.Errorf("%s: %q, want %q", request, got, want)
		}
	}
}
