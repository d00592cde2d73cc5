package secretdriver_test

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types"

	"github.com/meshswarm/meshswarm/secrets/secretdriver"
	"github.com/meshswarm/meshswarm/secrets/secretdriver/secretdrivertest"
)

func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "msw") // a socket's path is short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

type value struct {
	Value      []byte
	Err        string
	DoNotReuse bool
}

// x answers each request with the value "x".
func x(secretdriver.Request) (int, any) { return 200, value{Value: []byte("x")} }

func TestSecret(t *testing.T) {
	dir := shortDir(t)
	calls := 0
	secretdrivertest.Serve(
		t,
		filepath.Join(dir, "vault.sock"),
		"secretprovider",
		func(r secretdriver.Request) (int, any) {
			calls++
			switch r.SecretName {
			case "none":
				return 200, value{Err: "no such secret"}
			case "empty":
				return 200, value{}
			case "huge":
				return 200, value{Value: make([]byte, secretdriver.MaxValue)}
			case "endless":
				return 200, value{Value: make([]byte, 2*secretdriver.MaxValue)}
			case "broken":
				return 500, value{Err: "out of order"}
			case "text":
				return 200, "hunter2"
			}
			return 200, value{Value: []byte(r.SecretName + " of " + r.TaskID), DoNotReuse: true}
		},
	)
	secretdrivertest.Serve(t, filepath.Join(dir, "volumes.sock"), "VolumeDriver", nil)
	spec := []byte("unix://" + filepath.Join(dir, "vault.sock") + "\n")
	if err := os.WriteFile(filepath.Join(dir, "other.spec"), spec, 0o600); err != nil {
		t.Fatal(err)
	}
	d := &secretdriver.Drivers{Sockets: []string{dir}, Specs: []string{dir}}
	for _, c := range []struct{ driver, secret, want, err string }{
		{driver: "vault", secret: "db", want: "db of t1"},
		{driver: "other", secret: "db", want: "db of t1"},
		{driver: "vault", secret: "none", err: "secret driver vault: no such secret"},
		{driver: "vault", secret: "empty", err: "it gave 0 bytes"},
		{driver: "vault", secret: "huge", err: "less than 512000"},
		{driver: "vault", secret: "endless", err: "with more than"},
		{driver: "vault", secret: "broken", err: "HTTP 500 out of order"},
		{driver: "vault", secret: "text", err: "something else than JSON"},
		{driver: "volumes", secret: "db", err: "not secretprovider"},
		{driver: "missing", secret: "db", err: "there is no such plugin on this manager"},
		{driver: "../vault", secret: "db", err: "is no plugin's name"},
	} {
		got, err := d.Get(t.Context(), c.driver, secretdriver.Request{SecretName: c.secret, TaskID: "t1"})
		failed := c.err != ""
		if string(got) != c.want || (err != nil) != failed ||
			(failed && (!strings.Contains(err.Error(), c.err) || strings.Contains(err.Error(), "hunter2"))) {
			t.Errorf("%s of %s: %.20q, %v, want %q %q", c.secret, c.driver, got, err, c.want, c.err)
		}
	}
	before := calls
	if _, err := d.Get(t.Context(), "vault", secretdriver.Request{SecretName: "db", TaskID: "t2"}); err != nil ||
		calls != before+1 {
		t.Errorf("the plugin was not called again for a second task: %v", err)
	}
}

// A plugin that the engine runs has its socket in a directory named by its ID.
func TestManaged(t *testing.T) {
	dir := shortDir(t)
	secretdrivertest.Serve(t, filepath.Join(dir, "id1", "plugin.sock"), "", x)
	p := &types.Plugin{ID: "id1", Name: "example/vault:latest", Enabled: true}
	p.Config.Interface.Socket = "plugin.sock"
	list := func(context.Context) (types.PluginsListResponse, error) { return types.PluginsListResponse{p}, nil }
	d := &secretdriver.Drivers{Sockets: []string{dir}, Managed: list}
	if _, err := d.Get(t.Context(), "example/vault", secretdriver.Request{}); err == nil ||
		!strings.Contains(err.Error(), "is no secretprovider") {
		t.Errorf("a plugin for something else: %v", err)
	}
	p.Config.Interface.Types = []types.PluginInterfaceType{
		{Prefix: "docker", Capability: "secretprovider", Version: "1.0"},
	}
	if got, err := d.Get(t.Context(), "example/vault", secretdriver.Request{}); err != nil || string(got) != "x" {
		t.Errorf("%q, %v", got, err)
	}
	p.Enabled = false
	if _, err := d.Get(t.Context(), "example/vault", secretdriver.Request{}); err == nil ||
		!strings.Contains(err.Error(), "plugin enable") {
		t.Errorf("a disabled one: %v", err)
	}
}

// A plugin may be described in a JSON file, also one on another machine behind TLS.
func TestDescribedInJSON(t *testing.T) {
	dir := shortDir(t)
	secretdrivertest.Serve(t, filepath.Join(dir, "s"), "secretprovider", x)
	secured := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/Plugin.Activate" {
			_, _ = w.Write([]byte(`{"Implements":["secretprovider"]}`))
			return
		}
		_, _ = w.Write([]byte(`{"Value":"eA=="}`))
	}))
	defer secured.Close()
	ca := filepath.Join(dir, "ca.pem")
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secured.Certificate().Raw})
	if err := os.WriteFile(ca, cert, 0o600); err != nil {
		t.Fatal(err)
	}
	d := &secretdriver.Drivers{Sockets: []string{dir}, Specs: []string{dir}}
	for name, c := range map[string]struct{ text, err string }{
		"local":   {text: `{"Name":"local","Addr":"unix://` + dir + `/s"}`},
		"secured": {text: `{"Name":"secured","Addr":"` + secured.URL + `","TLSConfig":{"CAFile":"` + ca + `"}}`},
		"strange": {text: `{"Name":"strange","Addr":"` + secured.URL + `"}`, err: "certificate"},
		"empty":   {text: `{}`, err: "must name"},
	} {
		if err := os.WriteFile(filepath.Join(dir, name+".json"), []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := d.Get(t.Context(), name, secretdriver.Request{})
		if (c.err == "" && (err != nil || string(got) != "x")) ||
			(c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err))) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
