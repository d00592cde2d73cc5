package site

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// login is an authentication service. The cookie says how it answers.
func login(w http.ResponseWriter, r *http.Request) {
	switch r.Header.Get("Cookie") {
	case "ada":
		w.Header().Set("Remote-User", "ada")
		w.Header().Set("X-Unlisted", "1")
		w.Header().Set("Set-Cookie", "session=fresh")
		w.WriteHeader(http.StatusAccepted)
	case "":
		w.Header().Set("Set-Cookie", "state=1")
		http.Redirect(w, r, "/login?next=1", http.StatusFound)
	case "hang":
		<-r.Context().Done()
	case "crash":
		panic(http.ErrAbortHandler)
	case "long":
		w.Write(make([]byte, maxAuthBody+1))
	default:
		w.WriteHeader(http.StatusUnauthorized)
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s%s %q ", r.Method, r.Host, r.RequestURI, body)
		headers("X-Forwarded-Method", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Uri", "X-Forwarded-For",
			"X-Original-Url", "X_forwarded_uri", "Upgrade", "Authorization")(w, r)
	}
}

func TestForwardAuth(t *testing.T) {
	const ask = ":80,auth-header=Remote-User,auth-header=Remote-Groups,auth-url="
	n := newNode(t)
	n.sites("login", "auth.test:9091,allow=192.0.2.1", trustLoopback)
	n.sites("idle", "idle.test:80", trustLoopback)
	n.sites("app", "a.test"+ask+"https://auth.test/sso/verify?x=1 named.test"+ask+"http://login:9091/sso/verify "+
		"slow.test"+ask+"https://auth.test/sso,timeout=50ms down.test"+ask+"https://idle.test/ *.any.test:80 "+
		"lost.test"+ask+"https://gone.any.test/ self.test"+ask+"https://self.test/verify", trustLoopback)
	for id, s := range n.a.Services {
		s.Name, s.Stack = "shop_"+id, "shop"
		n.a.Services[id] = s
	}
	n.task("login", "l", login)
	n.task("app", "a", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Set-Cookie", "app=1")
		headers("Remote-User", "Remote_user", "Remote-Groups", "X-Unlisted")(w, r)
		io.Copy(w, r.Body)
	})
	claims := []string{
		"Remote-User", "root", "Remote_User", "root", "Remote-Groups", "admins", "Connection", "Remote-User, Upgrade",
		"X-Forwarded-Host", "open.test", "X-Forwarded-Uri", "/open", "X_Forwarded_Uri", "/open", "Upgrade", "websocket",
		"X-Original-Url", "https://open.test/", "X-Forwarded-For", "10.0.0.1, 198.51.100.1",
		"Authorization", "Bearer t",
	}
	for _, c := range []struct{ url, cookie, want string }{
		{"https://a.test/", "ada", "200 ada||||body"},
		{"https://named.test/", "ada", "200 ada||||body"},
		{"https://A.test.:8443/a%2Fb?q", "other",
			`401 GET auth.test/sso/verify?x=1 "" POST|https|a.test:8443|/a%2Fb?q|198.51.100.1||||Bearer t|`},
		{"https://named.test/", "other",
			`401 GET login:9091/sso/verify "" POST|https|named.test|/|198.51.100.1||||Bearer t|`},
		{"https://a.test/", "", "302 https://auth.test/login?next=1"},
		{"https://named.test/", "", "302 /login?next=1"},
		{"https://a.test/open/../x", "ada", "400 400 Bad Request"},
		{"https://a.test/", "crash", "502 502 Bad Gateway"},
		{"https://a.test/", "long", "502 502 Bad Gateway"},
		{"https://slow.test/", "hang", "504 504 Gateway Timeout"},
		{"https://down.test/", "ada", "503 503 Service Unavailable"},
		{"https://lost.test/", "ada", "503 503 Service Unavailable"},
		{"https://self.test/", "ada", "503 503 Service Unavailable"},
	} {
		if got := n.do("POST", c.url, strings.NewReader("body"), append(claims, "Cookie", c.cookie)...); got != c.want {
			t.Errorf("%s as %q: got %q, want %q", c.url, c.cookie, got, c.want)
		}
	}
	for cookie, want := range map[string]string{"ada": "200|session=fresh+app=1|", "": "302|state=1|"} {
		resp := n.get("GET", "https://a.test/", "Cookie", cookie)
		if got := summary(resp, "Set-Cookie", "Remote-User"); got != want {
			t.Errorf("as %q: got %q, want %q", cookie, got, want)
		}
	}
}
