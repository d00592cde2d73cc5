package network

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// cluster has two members on different nodes. Each is healthy only if it reaches the other by name.
const cluster = `
services:
  one:
    image: ` + images.Probe + `
    healthcheck: {test: [CMD, /probe, get, "http://two:8080/"], interval: 200ms}
    deploy: {placement: {constraints: [node.hostname==node1]}}
  two:
    image: ` + images.Probe + `
    healthcheck: {test: [CMD, /probe, get, "http://one:8080/"], interval: 200ms}
    deploy: {placement: {constraints: [node.hostname==node2]}, endpoint_mode: dnsrr}
`

// TestCluster: members whose health checks need each other start, and see a single replica at the address of its name.
func TestCluster(t *testing.T) {
	l := lab.Shared(t)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(cluster), 0o644); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "deploy", "--wait", "--wait-timeout", "2m", "-c", file, "cluster")
	one, two := l.TaskOn(t, "cluster_one", "node1"), l.TaskOn(t, "cluster_two", "node2")
	vip := strings.TrimPrefix(l.Probe(t, two, "lookup", "one"), "NOERROR ")
	if got := l.Probe(t, one, "get", "http://two:8080/"); !strings.Contains(got, " "+vip+":") {
		t.Errorf("the server has answered %q, want a client at %s", got, vip)
	}
}
