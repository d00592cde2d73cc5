package api

import (
	"net/http/httptest"
	"net/url"
	"testing"

	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/internal/lib/buildproxy"
)

func TestAddProxyArgs(t *testing.T) {
	proxy := buildproxy.New(&httpproxy.Config{HTTPProxy: "p.test", NoProxy: "*"})
	for given, want := range map[string]string{
		"": `{"HTTP_PROXY":"p.test","NO_PROXY":"*","http_proxy":"p.test","no_proxy":"*"}`,

		`{"A":null,"no_proxy":"x"}`: `{"A":null,"HTTP_PROXY":"p.test","http_proxy":"p.test","no_proxy":"x"}`,

		`{"https_proxy":"own"}`: `{"https_proxy":"own"}`,
		"broken":                "broken",
	} {
		r := httptest.NewRequest("POST", "/build?t=web&buildargs="+url.QueryEscape(given), nil)
		addProxyArgs(r, proxy)
		if got := r.URL.Query(); got.Get("buildargs") != want || got.Get("t") != "web" {
			t.Errorf("%s: %v", given, got)
		}
	}
}
