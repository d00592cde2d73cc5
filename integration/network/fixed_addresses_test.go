package network

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// fixedStack needs the keys of the network for web, those for cache, and the address to which cache binds.
const fixedStack = `
services:
  client:
    image: ` + images.Probe + `
    deploy: {placement: {constraints: [node.hostname==node1]}}
  web:
    image: ` + images.Probe + `
    ports: ["9310:8080", {target: 8080, published: 9311, mode: host}]
    networks: {default: {%s}}
    deploy: {placement: {constraints: [node.hostname==node2]}}
  cache:
    image: ` + images.Redis + `
    command: [--bind, 127.0.0.1, %[3]s]
    networks: {default: {%[2]s}}
    deploy: {placement: {constraints: [node.hostname==node2]}}
networks:
  default:
    enable_ipv6: true
    ipam: {config: [{subnet: 10.78.0.0/24}, {subnet: "fd00:78::/64"}]}
`

// TestFixedAddresses: a running stack gets addresses that its tasks and virtual IPs have, and then exchanges them.
func TestFixedAddresses(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.New(t, 2, 2)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	deploy := func(web, cache, bound string) {
		t.Helper()
		if err := os.WriteFile(file, fmt.Appendf(nil, fixedStack, web, cache, bound), 0o644); err != nil {
			t.Fatal(err)
		}
		t.Log(l.On(t, 2, "deploy", "--wait", "--wait-timeout", "5m", "-c", file, "fixed"))
	}
	deployAt := func(web, cache string) {
		t.Helper()
		deploy(`ipv6_address: "fd00:78::80", ipv4_address: `+web, "ipv4_address: "+cache, cache)
	}

	deploy("", "", "127.0.0.2")
	client := l.TaskOn(t, "fixed_client", "node1")
	clientsVIP := strings.TrimPrefix(l.Probe(t, l.TaskOn(t, "fixed_web", "node2"), "lookup", "client"), "NOERROR ")
	clientsOwn := addrIn(t, l, client, "fixed_default")

	deployAt(clientsVIP, clientsOwn)
	checkFixed(t, l, clientsVIP, clientsOwn)

	deployAt(clientsOwn, clientsVIP)
	checkFixed(t, l, clientsOwn, clientsVIP)

	l.On(t, 2, "stack", "rollback", "fixed")
	checkFixed(t, l, clientsVIP, clientsOwn)

	got := l.On(t, 2, "run", "fixed_web", "/probe", "tcp", clientsVIP+":8080")
	if !strings.Contains(got, "open") {
		t.Errorf("a one-off command, which has no server of its own, says %q about its service, want open", got)
	}
}

// checkFixed waits until the services of fixedStack answer at these addresses.
func checkFixed(t *testing.T, l *lab.Lab, web, cache string) {
	t.Helper()
	client, server := l.TaskOn(t, "fixed_client", "node1"), l.TaskOn(t, "fixed_web", "node2")
	for _, tt := range []struct{ from, probe, want string }{
		{client, "lookup web", "NOERROR " + web},
		{client, "tcp " + cache + ":6379", "open"},
		{client, "tcp [fd00:78::80]:8080", "open"},
		{client, "udp " + web + ":7000 hello", "hello"},
		{server, "tcp " + cache + ":6379", "open"},
		{server, "tcp web:8080", "open"},
		{server, "get http://" + addrIn(t, l, client, "fixed_default") + ":8080/", " " + web + ":"},
	} {
		lab.Eventually(t, time.Minute, tt.probe, func() error {
			if got := l.ProbeFor(t, silence, tt.from, strings.Fields(tt.probe)...); !strings.Contains(got, tt.want) {
				return fmt.Errorf("got %q, want %q", got, tt.want)
			}
			return nil
		})
	}

	lab.AnswerOf(t, "http://"+lab.Addr(1)+":9310/")
	lab.AnswerOf(t, "http://"+lab.Addr(2)+":9311/")
}
