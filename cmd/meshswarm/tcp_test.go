package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
)

// TestOverTCP: requests that Docker's client has no method for also work with a node that serves TCP. The node requires
// a certificate, and its own name as the host.
func TestOverTCP(t *testing.T) {
	dir := t.TempDir()
	for name, answer := range map[string]string{
		"services/web": `{"ID":"s1","Spec":{"Name":"web",` +
			`"TaskTemplate":{"ContainerSpec":{"TTY":true}}}}`,
		"services/s1/logs":               "hello",
		"tasks":                          `[{"ID":"t1","Slot":1,"Status":{"State":"running"}}]`,
		"meshswarm/services/web/egress":  `{}`,
		"meshswarm/services/web/explain": `{"Service":"web","Mode":"replicated","Summary":"fine"}`,
		"meshswarm/tasks/t1/engine/v1.51/containers/task/top": `{"Titles":["PID"],"Processes":[["7"]]}`,
	} {
		path := filepath.Join(dir, "GET", filepath.FromSlash(name)+".json")
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(answer), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	node := nodetest.New(dir)
	var addr string
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != addr {
			http.Error(w, `{"message":"this server is not called `+r.Host+`"}`, http.StatusForbidden)
			return
		}
		node.ServeHTTP(w, r)
	}))
	addr = server.Listener.Addr().String()
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	defer server.Close()

	certs := t.TempDir()
	own := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[0]})
	for name, text := range map[string][]byte{"ca.pem": cert, "cert.pem": cert,
		"key.pem": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})} {
		if err := os.WriteFile(filepath.Join(certs, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("DOCKER_CERT_PATH", certs)
	t.Setenv("DOCKER_TLS_VERIFY", "1")

	for args, want := range map[string]string{
		"service explain web":                       "web (replicated)",
		"service top web":                           "web.1",
		"service logs --raw --until 2026-01-01 web": "hello",
	} {
		var out bytes.Buffer
		p := &command.Program{Out: &out, Err: &out, Commands: commands(nil)}
		err := p.Run(t.Context(), append([]string{"meshswarm", "--host", "tcp://" + addr}, strings.Fields(args)...))
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %v\n%s", args, err, out.String())
		}
	}
	if asked := string(node.Take()); !strings.Contains(asked, "until=17") {
		t.Errorf("no end was asked for:\n%s", asked)
	}
}
