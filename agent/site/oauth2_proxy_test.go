package site

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestOAuth2Proxy runs the manual's example with the real program. Only its address and its identity provider differ.
// Another stack has two paths below the site: one inherits the login, and one is public.
func TestOAuth2Proxy(t *testing.T) {
	program, err := exec.LookPath("oauth2-proxy")
	if err != nil {
		skiptest.Lacks(t, "oauth2-proxy is not installed (scripts/tools.sh)")
	}
	t.Parallel()
	example, provider, n := oauth2Example(t), identityProvider(t), newNode(t)
	for name, service := range example {
		n.deploy("shop", name, service.Site)
	}
	n.deploy("other", "api", "app.example.org/api:80 app.example.org/api/hook:80,public")
	n.task("oauth2-proxy", "proxy", nil)
	addr := startOAuth2Proxy(t, program, example["oauth2-proxy"], provider.URL)
	n.mu.Lock()
	n.tasks[netip.AddrFrom4([4]byte{10, 0, 0, 1})] = addr
	n.mu.Unlock()
	for _, service := range []string{"app", "api"} {
		n.task(service, service, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, service, " ", r.RequestURI, " for ", r.Header["X-Auth-Request-Email"])
		})
	}

	n.client.Jar, _ = cookiejar.New(nil)
	const wanted = "https://app.example.org/orders/7?tab=a&b=c"
	claim := []string{"X-Auth-Request-Email", "root@example.org"}
	n.wantStatuses("403", "https://app.example.org/api/users", claim...)
	n.want("200 api /api/hook for []", "https://app.example.org/api/hook", claim...)

	page, _ := io.ReadAll(n.get("GET", wanted, claim...).Body)
	form := regexp.MustCompile(`(?s)<form method="GET" action="(.*?)">.*?name="rd" value="(.*?)".*Sign in with`).
		FindStringSubmatch(string(page))
	if form == nil {
		t.Fatalf("a visitor gets no login page:\n%s", page)
	}
	toProvider := redirectOf(t,
		n.get("GET", "https://app.example.org"+form[1]+"?rd="+url.QueryEscape(html.UnescapeString(form[2]))))
	if !strings.HasPrefix(toProvider, provider.URL+"/") {
		t.Fatalf("the button leads to %s", toProvider)
	}
	browser := provider.Client()
	browser.CheckRedirect = n.client.CheckRedirect
	resp, err := browser.Get(toProvider)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	callback := redirectOf(t, resp)
	if !strings.HasPrefix(callback, "https://app.example.org/oauth2/callback?") {
		t.Fatalf("the provider is told to return to %s", callback)
	}
	if back := redirectOf(t, n.get("GET", callback)); back != wanted {
		t.Errorf("the login ends at %s", back)
	}
	n.want("200 app /orders/7?tab=a&b=c for [ada@example.org]", wanted, claim...)
	n.want("200 api /api/users for [ada@example.org]", "https://app.example.org/api/users", claim...)
}

func redirectOf(t *testing.T, resp *http.Response) string {
	t.Helper()
	to, err := resp.Location()
	if err != nil {
		text, _ := io.ReadAll(resp.Body)
		t.Fatalf("%s answers %s:\n%s", resp.Request.URL, resp.Status, text)
	}
	return to.String()
}

type exampleService struct {
	Site        string            `yaml:"x-web"`
	Command     []string          `yaml:"command"`
	Environment map[string]string `yaml:"environment"`
}

// oauth2Example returns the services of the manual's example.
func oauth2Example(t *testing.T) map[string]exampleService {
	page, err := os.ReadFile("../../docs/reference/sites.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "#### With oauth2-proxy\n")
	_, text, _ = strings.Cut(text, "```yaml\n")
	text, _, _ = strings.Cut(text, "```")
	var file struct {
		Services map[string]exampleService `yaml:"services"`
	}
	if err := yaml.Unmarshal([]byte(text), &file); err != nil || len(file.Services) != 2 {
		t.Fatalf("the manual's example has the services %v: %v", file.Services, err)
	}
	return file.Services
}

// startOAuth2Proxy returns the address at which the program listens.
func startOAuth2Proxy(t *testing.T, program string, service exampleService, issuer string) string {
	ln, err := net.Listen("tcp", "127.0.0.41:0") // no other test takes ports at this address
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	ln.Close()
	cmd := exec.Command(program, append(service.Command, "--http-address="+addr, "--oidc-issuer-url="+issuer)...)
	for name := range service.Environment {
		cmd.Env = append(cmd.Env, name+"="+strings.Repeat("s", 32))
	}
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	polltest.Within(t, patience, "oauth2-proxy listens", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	})
	return addr
}

// identityProvider is an OpenID provider at which Ada is logged in.
func identityProvider(t *testing.T) *httptest.Server {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	type object = map[string]any
	encode, mux := base64.RawURLEncoding.EncodeToString, http.NewServeMux()
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	answer := func(w http.ResponseWriter, value object) {
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(value)
	}
	mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, object{
			"issuer": server.URL, "authorization_endpoint": server.URL + "/authorize",
			"token_endpoint": server.URL + "/token", "jwks_uri": server.URL + "/keys",
		})
	})
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, object{"keys": []object{{"kty": "RSA", "n": encode(key.N.Bytes()), "e": "AQAB"}}})
	})
	mux.HandleFunc("/authorize", func(w http.ResponseWriter, r *http.Request) {
		// The code carries the client's ID to the token, which spares the provider any state.
		query := url.Values{"code": {r.FormValue("client_id")}, "state": {r.FormValue("state")}}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+query.Encode(), http.StatusFound)
	})
	mux.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		claims, _ := json.Marshal(object{
			"iss": server.URL, "aud": r.FormValue("code"), "sub": "ada", "exp": time.Now().Add(time.Hour).Unix(),
			"email": "ada@example.org", "email_verified": true,
		})
		signed := encode([]byte(`{"alg":"RS256"}`)) + "." + encode(claims)
		digest := sha256.Sum256([]byte(signed))
		signature, _ := rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:])
		answer(w, object{
			"access_token": "a", "token_type": "Bearer", "expires_in": 3600,
			"id_token": signed + "." + encode(signature),
		})
	})
	return server
}
