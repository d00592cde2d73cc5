package imagestore

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"

	"testing"

	"github.com/docker/docker/api/types/registry"
)

// TestTokenServerAtPrivateAddress: a login as at a GitLab in a private network, whose registry has a port of its own.
func TestTokenServerAtPrivateAddress(t *testing.T) {
	tokens := httptest.NewUnstartedServer(nil)
	tokens.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		if password != "secret" || r.Host != tokens.Listener.Addr().String() || r.URL.Path != "/jwt/auth" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{"token":"good"}`)
	})
	tokens.Start()
	defer tokens.Close()

	host := serve(t, answering(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Authorization") == "Bearer good" {
			return false
		}
		w.Header().Set("WWW-Authenticate", `Bearer realm="`+tokens.URL+`/jwt/auth",service="container_registry"`)
		w.WriteHeader(http.StatusUnauthorized)
		return true
	}))
	ref := push(t, host, "team/shop:1", built(t, runtime.GOARCH, one))

	login := PullOptions{Auth: registry.AuthConfig{Username: "anna", Password: "secret"}}
	if err := Login(t.Context(), host, login); err != nil {
		t.Errorf("login: %v", err)
	}
	if _, err := open(t).Pull(t.Context(), ref, login, nil); err != nil {
		t.Errorf("pull: %v", err)
	}
}

// TestWhoMayNameAPrivateTokenServer follows a challenge through wire, without a connection.
func TestWhoMayNameAPrivateTokenServer(t *testing.T) {
	const (
		unchanged = "left to the library"
		refused   = "refused"
	)
	for _, c := range []struct{ name, registry, realm, want string }{
		{"another port", "10.77.0.5:5050", "http://10.77.0.5/auth", "http://10.77.0.5/auth"},
		{"a private name", "lan.test", "https://10.77.0.6:5001/auth?a=b", "https://10.77.0.6:5001/auth?a=b"},
		{"IPv6", "[::1]:5000", "http://[::1]/auth", "http://[::1]/auth"},
		{"a public registry", "192.0.2.1", "https://127.0.0.1/auth", unchanged},
		{"a registry without an address", "unknown.test", "https://127.0.0.1/auth", unchanged},
		{"a link-local token server", "lan.test", "https://[fe80::1]/auth", unchanged},
		{"a token server with a name", "lan.test", "https://here.test/auth", unchanged},
		{"an alias from a public registry", "192.0.2.1", "https://7f000001" + aliasSuffix, refused},
		{"an alias without an address", "lan.test", "https://7f00" + aliasSuffix, refused},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := wire{host: c.registry}
			header := http.Header{"Www-Authenticate": {`Bearer realm="` + c.realm + `",service="here"`}}
			w.aliasTokenServer(t.Context(), header)

			shown := realmParameter.FindStringSubmatch(header.Get("WWW-Authenticate"))[1]
			r, err := w.withoutAlias(httptest.NewRequest(http.MethodGet, shown, nil))
			var got string
			switch {
			case err != nil:
				got = refused
			case shown == c.realm:
				got = unchanged
			default:
				got = r.URL.String()
			}
			if got != c.want {
				t.Errorf("the token server %s of %s: %s, want %s", c.realm, c.registry, got, c.want)
			}
		})
	}
}
