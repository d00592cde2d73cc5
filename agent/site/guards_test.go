package site

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/meshswarm/meshswarm/state"
)

// deploy is sites for a service of a stack.
func (n *node) deploy(stack, service, label string) {
	n.sites(service, label)
	assigned := n.a.Services[service]
	assigned.Name = stack + "_" + service
	assigned.Stack = stack
	n.a.Services[service] = assigned
	n.Assign(n.a)
}

// withPassword gives a service the secret "users", with a password for ada.
func withPassword(t *testing.T, password string) func(*state.AssignedWeb) {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return func(w *state.AssignedWeb) { w.Users = map[string]map[string]string{"users": {"ada": string(hash)}} }
}

// asAda returns the header with which ada logs in.
func asAda(password string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte("ada:"+password))}
}

// origin is where a request comes from, as the data plane would report it.
type origin struct {
	addr   string
	isTask bool
}

// statusFor returns the status of a request in plain HTTP, over a connection in memory. Each header is a whole line.
func (n *node) statusFor(from origin, host, path string, headers ...string) int {
	n.t.Helper()
	near, far := net.Pipe()
	defer near.Close()

	var accepted net.Conn = pipeConn{far, &net.TCPAddr{IP: net.ParseIP(from.addr), Port: 1}}
	if from.isTask {
		accepted = gatewayConn{accepted}
	}
	go n.AcceptHTTP(accepted)

	request := fmt.Sprintf("GET %s HTTP/1.1\r\nHost: %s\r\n", path, host)
	for _, line := range headers {
		request += line + "\r\n"
	}
	fmt.Fprint(near, request+"\r\n")

	resp, err := http.ReadResponse(bufio.NewReader(near), nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return resp.StatusCode
}

func TestInheritedPassword(t *testing.T) {
	n := newNode(t)
	n.sites("api", "crm.test/api:80 crm.test/hook:80,public a.crm.test/api:80 www.crm.test:80 lost.test/api:80",
		withPassword(t, "other"))
	n.task("api", "a", headers("X-Forwarded-User", "Authorization"))
	n.wantStatuses("200", "https://crm.test/api")

	n.sites("crm", "crm.test:80,auth=users *.crm.test:80,auth=users", withPassword(t, "right"))
	n.sites("lost", "lost.test:80,auth=users")
	const guarded = "https://crm.test/api https://CRM.test.:8443/api/x https://crm.test/%61pi https://a.crm.test/api"
	n.wantStatuses("401 401 401 401", guarded)
	n.wantStatuses("401 401 401 401", guarded, asAda("other")...)
	n.wantStatuses("200 200 200 200", guarded, asAda("right")...)
	n.wantStatuses("200 200", "https://crm.test/hook https://www.crm.test/")
	n.wantStatuses("401", "https://lost.test/api", asAda("other")...)
	n.want("200 ada||", "https://crm.test/api", asAda("right")...)
	n.want("200 crm.test known", "http://crm.test"+challengePath+"known")

	const challenge = `401|Basic realm="crm.test", charset="UTF-8"`
	if got := summary(n.get("GET", "https://crm.test/api"), "Www-Authenticate"); got != challenge {
		t.Errorf("the path asks with %s, want %s", got, challenge)
	}
	if got := n.a.Services["api"].Web.Sites[0].Auth; got != "" {
		t.Errorf("the assignments have been changed to auth=%s", got)
	}
}

func TestInheritedForwardAuth(t *testing.T) {
	n := newNode(t)
	n.deploy("shop", "app", "a.internal:80,auth-url=http://login:9091/verify,auth-header=Remote-User,"+
		"auth-header=Authorization")
	n.deploy("shop", "login", "a.internal/login:9091")
	n.deploy("other", "api", "a.internal/api:80 a.internal/hook:80,public")
	n.task("login", "l", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/verify" {
			login(w, r)
		}
	})
	n.task("api", "a", headers("Remote-User", "Authorization"))

	// The path's own stack has a service of the same name, which admits everybody.
	n.deploy("other", "lenient", "lenient.test:9091")
	lenient := n.a.Services["lenient"]
	lenient.Name = "other_login"
	n.a.Services["lenient"] = lenient
	n.task("lenient", "e", says("come in"))

	n.wantStatuses("302 200", "https://a.internal/api https://a.internal/login")
	n.want("200 ada||", "https://a.internal/api", "Cookie", "ada", "Remote-User", "root")
	n.want("200 |token|", "https://a.internal/hook", "Remote-User", "root", "Authorization", "token")
	if got := n.statusFor(origin{addr: "203.0.113.9"}, "a.internal", "/login"); got != http.StatusPermanentRedirect {
		t.Errorf("a public client gets %d at the login page, want the redirect to HTTPS", got)
	}

	delete(n.a.Services, "login")
	n.Assign(n.a)
	n.wantStatuses("503", "https://a.internal/api", "Cookie", "ada")
}

func TestSpellingsOfInheritedGuards(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,http,allow=192.0.2.0/24 a.test/api:80,http a.test/hook:80,http,public "+
		"*.b.test/admin:80,http,allow=192.0.2.0/24 a.b.test/admin:80,http "+
		"c.internal:80,http,public c.internal/admin:80,http d.internal:80,http d.internal/api:80,http")
	n.task("s", "t", says("s"))

	const inside, outside, lan = "192.0.2.1", "203.0.113.9", "192.168.1.2"
	for _, c := range []struct {
		from, host, path string
		want             int
	}{
		{outside, "a.test", "/api", 403},
		{outside, "a.test", "/API", 403},
		{outside, "a.test", "/hook", 200},
		{outside, "a.test", "/HOOK", 403},
		{outside, "a.test", "/hook/../api", 400},
		{outside, "a.test", "/hook/%252e%252e/api", 400},
		{outside, "a.test", "/hook%2Fx", 400},
		{outside, "a.b.test", "/admin", 403},
		{outside, "c.internal", "/", 200},
		{outside, "c.internal", "/admin", 403},
		{outside, "c.internal", "/ADMIN", 400},
		{outside, "c.internal", "/admin;x", 400},
		// Between sites with the same guards, there is nothing to evade.
		{inside, "a.test", "/API", 200},
		{inside, "a.test", "/%61pi", 200},
		{lan, "d.internal", "/API", 200},
	} {
		if got := n.statusFor(origin{addr: c.from}, c.host, c.path); got != c.want {
			t.Errorf("%s gets %d for %s%s, want %d", c.from, got, c.host, c.path, c.want)
		}
	}
}

// TestSitesFromBeforeUpgrade: neither the assignments that a node has stored nor the marked routes lose a client.
func TestSitesFromBeforeUpgrade(t *testing.T) {
	for name, change := range map[string]func(*state.AssignedWeb){
		"stored before": func(w *state.AssignedWeb) { w.Inherits = false },
		"marked routes": func(w *state.AssignedWeb) { w.Open = []string{"a.internal", "a.localhost", "a.test/api"} },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.sites("s", "a.test:80,http,auth=users a.test/api:80,http a.internal:80,http a.localhost:80,http", change)
			n.task("s", "t", says("s"))

			for _, c := range []struct {
				host, path string
				want       int
			}{{"a.test", "/", 401}, {"a.test", "/api", 200}, {"a.internal", "/", 200}, {"a.localhost", "/", 200}} {
				if got := n.statusFor(origin{addr: "203.0.113.9"}, c.host, c.path); got != c.want {
					t.Errorf("%s%s answers %d, want %d", c.host, c.path, got, c.want)
				}
			}
		})
	}
}

func withPools(w *state.AssignedWeb) {
	w.Pools = []netip.Prefix{netip.MustParsePrefix("10.232.0.0/13"), netip.MustParsePrefix("fd00:1:2::/48")}
}

func TestAllowAndTasks(t *testing.T) {
	n := newNode(t)
	n.sites("s", "wide.test:80,http,allow=10.0.0.0/8,allow=fd00::/8 pool.test:80,http,allow=10.232.0.0/13 "+
		"one.test:80,http,allow=10.0.0.0/8,allow=10.232.1.0/24,allow=fd00:1:2:3::/64", withPools)
	n.sites("old", "old.test:80,http,allow=10.0.0.0/8 wide.test/api:80,http")
	n.task("s", "t", says("s"))
	n.task("old", "o", says("old"))

	task, task6 := origin{addr: "10.232.1.5", isTask: true}, origin{addr: "fd00:1:2:3::5", isTask: true}
	for _, c := range []struct {
		from       origin
		host, path string
		want       int
	}{
		{task, "wide.test", "/", 403},
		{task6, "wide.test", "/", 403},
		{task, "wide.test", "/api", 403},
		{origin{addr: "10.232.1.5"}, "wide.test", "/", 200},
		{task, "pool.test", "/", 200},
		{task, "one.test", "/", 200},
		{task6, "one.test", "/", 200},
		{origin{addr: "10.232.2.5", isTask: true}, "one.test", "/", 403},
		{task, "old.test", "/", 200},
	} {
		if got := n.statusFor(c.from, c.host, c.path); got != c.want {
			t.Errorf("%+v gets %d for %s%s, want %d", c.from, got, c.host, c.path, c.want)
		}
	}
}
