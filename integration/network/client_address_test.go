package network

import (
	"bufio"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestClientAddress: a task sees the client's address, whether it runs on the node that the client connects to or on
// another one. A client on the node's loopback address appears as the network's gateway, because that address would
// mean nothing to the task.
//
//test:tags only-root
func TestClientAddress(t *testing.T) {
	l := lab.New(t, 1, 1)
	host := hostAddr(t)
	token := strings.TrimSpace(l.On(t, 1, "join-token", "-q", "worker"))
	n := lab.NewSoleNode(t, l)
	n.Up(t, "--join", lab.Addr(1)+":2377", "--token", token, "--listen-addr", "127.0.0.75", "--publish-addr", host,
		"--hostname", "gate", "--docker-host", l.Engine, "--metrics-addr", gateMetrics)
	l.Deploy(t, "--name", "far", "--constraint", "node.hostname==node1", "--publish", "8121:8080",
		"--publish", "7121:7000/udp", images.Probe)
	l.Deploy(t, "--name", "near", "--constraint", "node.hostname==gate", "--publish", "8122:8080",
		"--publish", "7122:7000/udp",
		"--publish", "published=8123,target=8080,mode=host",
		"--publish", "published=7123,target=7000,protocol=udp,mode=host", images.Probe)
	l.Deploy(t, "--name", "admin", "--constraint", "node.hostname==gate", "--cap-add", "NET_ADMIN",
		"--publish", "published=8124,target=8080,mode=host", images.Probe)

	for name, tt := range map[string]struct {
		network, from, to string
		seen              bool
	}{
		"task on another node":           {"tcp", host, host + ":8121", true},
		"task on this node":              {"tcp", host, host + ":8122", true},
		"host mode":                      {"tcp", host, host + ":8123", true},
		"host mode through the stack":    {"tcp", host, host + ":8124", true},
		"UDP to a task on another node":  {"udp", host, host + ":7121", true},
		"UDP to a task on this node":     {"udp", host, host + ":7122", true},
		"UDP in host mode":               {"udp", host, host + ":7123", true},
		"loopback":                       {"tcp", "127.0.0.1", "127.0.0.1:8121", false},
		"loopback, task on another node": {"tcp", "127.0.0.1", "127.0.0.1:8122", false},
	} {
		t.Run(name, func(t *testing.T) {
			var seen, own string
			lab.Eventually(t, time.Minute, "an answer", func() (err error) {
				seen, own, err = requestFrom(tt.network, tt.from, tt.to)
				return err
			})
			seenIP, _, err := net.SplitHostPort(seen)
			if err != nil {
				t.Fatalf("the task saw %q", seen)
			}
			if tt.seen && seenIP != host {
				t.Errorf("the task saw %s, the client is %s", seen, own)
			}
			if !tt.seen && !strings.HasSuffix(seenIP, ".0.1") {
				t.Errorf("the task saw %s, want the gateway of the ingress network", seen)
			}
		})
	}
	wantBothPaths(t)
}

const gateMetrics = "127.0.0.75:9464"

// wantBothPaths checks that the host-mode ports have used a kernel socket, where the engine allows it, and the stack.
func wantBothPaths(t *testing.T) {
	transport := &http.Transport{DisableKeepAlives: true}
	metrics, err := lab.FetchWith(transport, "http://"+gateMetrics+"/metrics", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{`{path="stack"}`, `{path="kernel"}`, `{kernel_sockets="available"} 1`, `="net_admin"} 1`}
	if strings.Contains(metrics, `="not_permitted"}`) || strings.Contains(metrics, `="no_namespace"}`) {
		want = want[:1]
	}
	for _, text := range want {
		if !strings.Contains(metrics, text) {
			t.Errorf("the node's metrics have no %s", text)
		}
	}
}

// requestFrom sends a request from an address. It returns the client's address as the probe has seen it, and as it is.
func requestFrom(network, from, to string) (seen, own string, err error) {
	d := net.Dialer{Timeout: 5 * time.Second}
	if network == "tcp" {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
	} else {
		d.LocalAddr = &net.UDPAddr{IP: net.ParseIP(from)}
	}
	c, err := d.Dial(network, to)
	if err != nil {
		return "", "", err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return "", "", err
	}
	// Over UDP, the probe appends the request to its response.
	if _, err := c.Write([]byte("GET / HTTP/1.0\r\n\r\n")); err != nil {
		return "", "", err
	}
	r := bufio.NewReader(c)
	line, err := r.ReadString('\n')
	for network == "tcp" && err == nil && strings.TrimSpace(line) != "" {
		line, err = r.ReadString('\n')
	}
	if network == "tcp" && err == nil {
		line, err = r.ReadString('\n')
	}
	if err != nil {
		return "", "", err
	}
	f := strings.Fields(line) // host client …
	if len(f) < 2 {
		return "", "", net.UnknownNetworkError(line)
	}
	return f[1], c.LocalAddr().String(), nil
}
