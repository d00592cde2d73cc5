package engine

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

// TestRegistries: the account's settings come before the machine's, and wrong ones name their file.
func TestRegistries(t *testing.T) {
	own, machine, empty := t.TempDir(), t.TempDir(), t.TempDir()
	for dir, text := range map[string]string{
		own: `{"insecure-registries": ["10.0.0.0/8"], "registry-mirrors": ["https://own.example/"], "debug": true}`,
		machine: `{"insecure-registries": ["http://old.example:5000"],
			"registry-mirrors": ["http://mirror.example/hub"]}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, "daemon.json"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := registries([]string{own, empty, machine})
	if err != nil {
		t.Fatal(err)
	}
	want := imagestore.PullOptions{
		Insecure: []string{"10.0.0.0/8", "old.example:5000"},
		Mirrors:  []string{"https://own.example/", "http://mirror.example/hub"},
		Certs:    []string{own + "/certs.d", empty + "/certs.d", machine + "/certs.d"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	for _, wrong := range []string{`{`, `{"registry-mirrors": ["ftp://x"]}`} {
		if err := os.WriteFile(filepath.Join(empty, "daemon.json"), []byte(wrong), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := registries([]string{empty}); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}

// TestProxy: the proxy that the node has kept gets the pulls, though the environment has none.
func TestProxy(t *testing.T) {
	asked := make(chan string, 10)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Method + " " + r.Host
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	tr := http.DefaultTransport.(*http.Transport)
	dial := tr.DialContext
	defer func() { tr.DialContext = dial }()
	tr.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) { // nothing leaves the machine
		return dial(ctx, network, proxy.Listener.Addr().String())
	}
	s := serve(t)
	s.UseProxy(proxy.URL, "192.0.2.2")
	s.ask("GET /distribution/192.0.2.2/shop:1/json", "")
	s.ask("POST /images/create?fromImage=192.0.2.1/shop&tag=1", "")
	if len(asked) != 1 || <-asked != "CONNECT 192.0.2.1:443" {
		t.Error("the proxy was not asked for exactly the registry that needs it")
	}
}
