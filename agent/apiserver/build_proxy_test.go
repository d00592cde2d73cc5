package apiserver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

func TestAddProxyArgs(t *testing.T) {
	proxy := proxyenv.NewBuildProxy(&httpproxy.Config{HTTPProxy: "p.test", NoProxy: "*"})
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

// Docker and Podman know nothing of the node's proxy, so the node says why their steps lack it.
func TestNoteOnLoopbackProxy(t *testing.T) {
	proxy := proxyenv.NewBuildProxy(&httpproxy.Config{HTTPSProxy: "http://127.0.0.1:3128"})
	for query, wantsNote := range map[string]bool{"t=web": true, "q=0": true, "q=1": false, "networkmode=none": false} {
		note, _ := addProxyArgs(httptest.NewRequest("POST", "/build?"+query, nil), proxy)
		if strings.Contains(note, "loopback") != wantsNote {
			t.Errorf("%s: the note is %q", query, note)
		}
	}
	for status, want := range map[int]string{200: `{"stream":"Note: mind\n"}` + "\n{}", 400: "{}"} {
		recorder := httptest.NewRecorder()
		w := notedBuild{recorder, "mind"}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "{}")
		if err := http.NewResponseController(w).Flush(); err != nil || recorder.Body.String() != want {
			t.Errorf("with status %d: %q, %v", status, recorder.Body, err)
		}
	}
}
