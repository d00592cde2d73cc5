package laptop

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	ipv6Dockerfile = `FROM example.com/probe:1
ENV TIMEOUT=30s
RUN ["/probe", "get", "http://both.example.org/"]
CMD ["/probe", "serve"]
`
	ipv6Stack = `services:
  plain:
    build: .
    image: plain:1
    x-web: shop.test:8080
    deploy: {placement: {constraints: [node.hostname == node1]}}
  nat64:
    image: example.com/probe:1
    command: [/probe, serve]
    ports: ["8080:8080"]
    deploy: {placement: {constraints: [node.hostname == node2]}}
`
)

// TestIPv6Only goes from empty machines without IPv4 to a site, with default settings. Only the second machine has
// NAT64. It also has no namespaces, so its task has gVisor's TCP/IP stack instead of the kernel's.
func TestIPv6Only(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	skiptest.Program(t, "curl", "curl")
	s := newHosts(t, 2)
	laptop, manager := s.Laptop, s.Servers[0]
	moveToIPv6(t, s)
	restrict(t, s.Servers[1], closed.Namespaces)
	lab.ExpectProblem(t, health.CodeNoBoot, "node2") // its account cannot use cron

	out := laptop.Must(t, "meshswarm node add --release dist 'ada@[2001:db8:1::1]' 'ada@[2001:db8:1::2]'")
	wantText(t, out, "as manager node1 at 2001:db8:1::1", "as worker node2 at 2001:db8:1::2")
	laptop.Must(t, "mkdir shop")
	write(t, laptop, "shop/Dockerfile", ipv6Dockerfile)
	write(t, laptop, "shop/compose.yaml", ipv6Stack)
	wantText(t, laptop.Must(t, "cd shop; meshswarm deploy --build --wait shop"), "reached "+ipv6Host)

	laptop.Must(t, "meshswarm web ca >ca.pem")
	awaitText(t, laptop, "curl -fsS --cacert ca.pem --resolve 'shop.test:443:[2001:db8:1::2]' "+
		"-o /dev/null -w 'status %{http_code}' https://shop.test/", "status 200")
	awaitText(t, laptop, "meshswarm doctor node1 | tr -s ' '", "node1 limited internet IPv6 only, without NAT64")

	for _, c := range []struct{ service, probe, want string }{
		{"plain", "get http://both.example.org/", "reached " + ipv6Host},
		{"plain", "udp [" + ipv6Host + "]:7 hello", "hello"},
		{"plain", "lookup both.example.org", "NOERROR"},
		{"plain", "lookup old.example.org", "NOERROR " + ipv4Host},
		{"plain", "tcp old.example.org:80", "refused"},
		{"plain", "tcp nat64:8080", "open"},
		{"nat64", "get http://[" + ipv6Host + "]/", "reached " + ipv6Host},
		{"nat64", "get http://old.example.org/", "reached " + mapped(ipv4Host)},
		{"nat64", "get http://" + ipv4Host + "/", "reached " + mapped(ipv4Host)},
		{"nat64", "udp " + ipv4Host + ":7 hello", "hello"},
		{"nat64", "lookup both.example.org", "NOERROR " + ipv4Host},
	} {
		lab.Eventually(t, time.Minute, c.service+": "+c.probe, func() error {
			if got := probe(manager, c.service, c.probe); got != c.want {
				return fmt.Errorf("got %q, want %q", got, c.want)
			}
			return nil
		})
	}
	for _, addr := range guardedMocks {
		wantText(t, s.Servers[1].Must(t, "curl -fsS http://["+addr+"]/"), "reached ")
		if got := probe(manager, "nat64", "tcp ["+addr+"]:80"); got != "refused" {
			t.Errorf("a task connects to %s: %s", addr, got)
		}
	}
	builder := s.Servers[1]
	builder.Must(t, "mkdir image")
	write(t, builder, "image/Dockerfile", "FROM scratch\nADD http://["+mapped("127.0.0.1")+"]/file /file\n")
	wantText(t, builder.Must(t, "! .local/bin/meshswarm build -t image:1 image"), "cannot reach the node's loopback")
}

// probe runs the probe in a service's task, and returns its first line.
func probe(manager *lab.Host, service, args string) string {
	const script = "set -f; .local/bin/meshswarm exec -e TIMEOUT=30s shop_%s /probe %s"
	out, _ := manager.Run(fmt.Sprintf(script, service, args)) // the probe prints its failures, too
	line, _, _ := strings.Cut(out, "\n")
	return line
}
