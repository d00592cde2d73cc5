package builds

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// registryAddr is where each machine reaches the registry. Engines need no TLS for a loopback address.
const registryAddr = "127.0.0.1:5000"

// registry is Debian's docker-registry.
type registry struct{ accessLog string }

func startRegistry(t *testing.T, m *lab.Machines) registry {
	dir := t.TempDir()
	socket, r := filepath.Join(dir, "socket"), registry{filepath.Join(dir, "log")}
	put(t, dir, "config.yml", fmt.Sprintf("version: 0.1\nstorage: {filesystem: {rootdirectory: %s/data}}\n"+
		"http: {net: unix, addr: %s, relativeurls: true}\n", dir, socket))
	log, err := os.Create(r.accessLog)
	check(t, err)
	defer log.Close()
	program := skiptest.Program(t, "docker-registry", "docker-registry")
	server := exec.CommandContext(t.Context(), program, "serve", filepath.Join(dir, "config.yml"))
	server.Stdout = log
	check(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // it was killed
	lab.Eventually(t, patience, "the registry listens", func() error { _, err := os.Stat(socket); return err })

	proxy := &http.Server{Handler: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", registryAddr },
		Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) {
				return net.Dial("unix", socket)
			},
		},
	}}
	t.Cleanup(func() { proxy.Close() })
	listen := func() (net.Listener, error) { return net.Listen("tcp", registryAddr) }
	for _, n := range m.Nodes {
		listener, err := lab.OpenSocket(m, n.Number, listen)
		check(t, err)
		go func() { _ = proxy.Serve(listener) }() // it ends with the server
	}
	return r
}

var registryRequest = regexp.MustCompile(`"([A-Z]+) /v2/(\S+)/(manifests|blobs)/`)

// requests counts the requests in the registry's log since the last call, by keys like "HEAD lib/shell manifests".
func (r registry) requests(t *testing.T) map[string]int {
	log, err := os.ReadFile(r.accessLog)
	check(t, err)
	check(t, os.Truncate(r.accessLog, 0))
	counts := map[string]int{}
	for _, m := range registryRequest.FindAllSubmatch(log, -1) {
		counts[fmt.Sprintf("%s %s %s", m[1], m[2], m[3])]++
	}
	return counts
}
