// Package secretdrivertest has a secret driver for tests.
package secretdrivertest

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/secrets/secretdriver"
)

// Serve runs a plugin on a unix socket until the test ends. answer returns the status and the JSON value of an answer
// to a request for a secret.
func Serve(t testing.TB, socket, implements string, answer func(secretdriver.Request) (int, any)) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(socket), 0o700); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /Plugin.Activate", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string][]string{"Implements": {implements}})
	})
	mux.HandleFunc("POST /SecretProvider.GetSecret", func(w http.ResponseWriter, r *http.Request) {
		var req secretdriver.Request
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
			t.Error(err)
		}
		code, v := answer(req)
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(v)
	})
	s := httptest.NewUnstartedServer(mux)
	_ = s.Listener.Close()
	s.Listener = ln
	s.Start()
	t.Cleanup(s.Close)
}
